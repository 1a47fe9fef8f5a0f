//! The settings `role` and `session_authorization`. Their stored form has the role's oid beside its name, so that the identity goes
//! wherever the value goes: into a savepoint, a `SET LOCAL`, or another conversation of a Flight client.

use super::Variables;

const SETTINGS: [&str; 2] = ["role", "session_authorization"];
/// No name, and no other text of a client's, has it.
const SEPARATOR: char = '\0';

/// The stored form of a role.
pub fn stored_role(name: &str, oid: u32) -> String {
    format!("{name}{SEPARATOR}{oid}")
}

/// The name and the oid in a stored form. `None` for a name alone, such as `none`.
pub fn role_of(stored: &str) -> Option<(&str, u32)> {
    let (name, oid) = stored.split_once(SEPARATOR)?;
    Some((name, oid.parse().ok()?))
}

/// The stored form of any setting, without a role's oid.
pub(super) fn without_oid(stored: &str) -> &str {
    role_of(stored).map_or(stored, |(name, _)| name)
}

impl Variables {
    /// The role whose rights count: that of SET ROLE, else the session's user.
    pub fn current_user(&self) -> &str {
        &self.settings().user
    }

    pub(super) fn find_current_user(&self) -> &str {
        match self.raw("role") {
            "none" => self.raw("session_authorization"),
            role => role,
        }
    }

    /// The role that has logged in.
    pub fn login_user(&self) -> &str {
        self.0.base.get("session_authorization").map_or("", |stored| without_oid(stored))
    }

    /// The roles that are set, and those that RESET goes back to.
    pub(super) fn find_held_roles(&self) -> Vec<(String, u32)> {
        let stored = SETTINGS.into_iter().flat_map(|name| [self.0.values.get(name), self.0.base.get(name)]).flatten();
        stored.filter_map(|stored| role_of(stored)).map(|(name, oid)| (name.to_owned(), oid)).collect()
    }

    /// Puts a name without an oid in every place where this role is held.
    pub fn replace_role(&mut self, oid: u32, name: &str) {
        let sets = self.change();
        for (setting, stored) in sets.values.iter_mut().chain(&mut sets.base) {
            if SETTINGS.contains(&setting.as_str()) && role_of(stored).is_some_and(|(_, held)| held == oid) {
                name.clone_into(stored);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_shown_by_its_name_and_replaced_by_its_oid() {
        let mut variables = Variables::default();
        variables.set_base("session_authorization", &stored_role("ann", 7));
        variables.set("role", &stored_role("ann", 8)).unwrap();
        assert_eq!((variables.current_user(), variables.show("role").unwrap().as_str()), ("ann", "ann"));
        assert!(variables.all().iter().all(|shown| !shown.reset.contains(SEPARATOR)));
        variables.replace_role(7, "gone");
        assert_eq!((variables.current_user(), variables.login_user()), ("ann", "gone"));
        assert_eq!(variables.held_roles(), [("ann".to_owned(), 8)]);
    }
}
