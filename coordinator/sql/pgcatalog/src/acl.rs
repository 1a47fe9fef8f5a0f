//! Privileges as the catalogs list them: `reader=r/owner`, a letter for each.

use super::quote_ident;

/// Letters and privileges, in PostgreSQL's order.
const LETTERS: [(char, &str); 12] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
];

/// All that the owner of an object has, by the object's letter in `acldefault`.
pub fn all_letters(kind: char) -> &'static str {
    match kind {
        'r' => "arwdDxt",
        's' => "rwU",
        'd' => "CTc",
        'n' => "UC",
        'f' => "X",
        'T' | 'S' | 'F' | 'l' => "U",
        _ => "",
    }
}

/// `grantee` is empty for everybody.
pub fn item(grantee: &str, letters: &str, grantor: &str) -> String {
    let name = |name: &str| {
        if name.is_empty() { String::new() } else { quote_ident(name) }
    };
    format!("{}={letters}/{}", name(grantee), name(grantor))
}

/// What an object of this kind has that nobody granted or revoked anything on.
pub(crate) fn default(kind: char, owner: &str) -> Vec<String> {
    let everybody = match kind {
        'd' => "Tc",
        'f' => "X",
        'T' | 'l' => "U",
        _ => "",
    };
    let of_all = (!everybody.is_empty()).then(|| item("", everybody, owner));
    let of_owner = Some(item(owner, all_letters(kind), owner)).filter(|_| !all_letters(kind).is_empty());
    of_all.into_iter().chain(of_owner).collect()
}

/// One letter of an item.
pub(crate) struct Exploded {
    pub grantor: String,
    /// Empty for everybody.
    pub grantee: String,
    pub privilege: &'static str,
    pub is_grantable: bool,
}

fn parts(item: &str) -> Option<[&str; 3]> {
    let (granted, grantor) = item.rsplit_once('/')?;
    granted.rsplit_once('=').map(|(grantee, letters)| [grantee, letters, grantor])
}

pub(crate) fn exploded(item: &str) -> Vec<Exploded> {
    let unquoted = |name: &str| name.trim_matches('"').replace("\"\"", "\"");
    let Some([grantee, letters, grantor]) = parts(item) else {
        return Vec::new();
    };
    let held = LETTERS.iter().filter(|(letter, _)| letters.contains(*letter)).map(|(letter, privilege)| {
        let is_grantable = letters.contains(&format!("{letter}*"));
        Exploded { grantor: unquoted(grantor), grantee: unquoted(grantee), privilege, is_grantable }
    });
    held.collect()
}
