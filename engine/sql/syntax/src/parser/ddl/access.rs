//! Roles, privileges and policies.

use crate::ast::{
    AccessPriv, AlterDefaultPrivilegesStmt, CreateRoleStmt, DdlStmt, GrantStmt, Granted, Ident, ObjectType,
    PolicyCommand, PolicyStmt, PrivTarget, QualifiedName, RoleOptions, VariableSetStmt,
};
use crate::lexer::Kind;
use crate::parser::Parser;
use crate::parser::statement::redundant_option;
use proto::{Error, Result};

const ROUTINE_KINDS: [&str; 3] = ["function", "procedure", "routine"];
const OTHER_KINDS: [&str; 10] =
    ["table", "view", "sequence", "database", "schema", "foreign server", "language", "type", "domain", "tablespace"];

impl Parser<'_> {
    /// A user is a role that may log in unless it says otherwise.
    pub(super) fn create_role(&mut self, is_user: bool) -> Result<DdlStmt> {
        let mut create = CreateRoleStmt { names: self.list(Self::unqualified_name)?, ..CreateRoleStmt::default() };
        self.eat("WITH");
        while !self.is_at_end() {
            let location = self.location();
            if self.eat_any(&["IN ROLE", "IN GROUP"]) {
                create.member_of.extend(self.list(Self::ident)?);
            } else if self.eat_any(&["ROLE", "USER"]) {
                create.members.extend(self.list(Self::ident)?);
            } else if self.eat("SYSID") {
                self.ignored("SYSID");
                self.signed_number()?;
            } else if self.eat("ADMIN") {
                create.admins.extend(self.list(Self::ident)?);
            } else if self.role_option(&mut create.options)? {
                return Err(redundant_option(location));
            }
        }
        create.options.login = create.options.login.or(is_user.then_some(true));
        Ok(DdlStmt::CreateRole(create))
    }

    pub(super) fn alter_role(&mut self) -> Result<DdlStmt> {
        let is_all = self.sees("ALL");
        let (name, database) = (self.ident()?, self.after("IN DATABASE", Self::unqualified_name)?);
        if self.sees_any(&["SET", "RESET"]) {
            let mut change = self.set_or_reset()?;
            // Unlike in SET, a single string is the whole list of a setting such as `search_path`, and a word keeps its case in a
            // custom setting.
            if let (VariableSetStmt::Set { name, value }, [.., before, last]) = (&mut change, &self.tokens[..self.next])
                && before.is_any(&["=", "TO"])
            {
                match last.kind {
                    Kind::String => *value = last.value()?,
                    Kind::Word if name.value.contains('.') && !last.is_any(&["TRUE", "FALSE"]) => {
                        last.text.clone_into(value)
                    }
                    _ => {}
                }
            }
            return Ok(match database {
                Some(name) if is_all => DdlStmt::AlterDatabaseSet { name, change },
                None if is_all => {
                    return Err(Error::unsupported("ALTER ROLE ALL without IN DATABASE")
                        .hint("Use ALTER SYSTEM, which also applies to all roles and databases."));
                }
                database => DdlStmt::AlterRoleSet { name, database, change },
            });
        }
        if self.sees("RENAME TO") {
            return Err(Error::unsupported("ALTER ROLE … RENAME")
                .hint("Create a new role, and move the objects to it with REASSIGN OWNED."));
        }
        if database.is_some() {
            return self.stop().map_err(|error| error.hint("The attributes of a role apply to all databases."));
        }
        self.eat("WITH");
        let mut options = RoleOptions::default();
        while !self.is_at_end() {
            self.role_option(&mut options)?;
        }
        Ok(DdlStmt::AlterRole { name, options })
    }

    /// Returns whether the option was given before.
    fn role_option(&mut self, options: &mut RoleOptions) -> Result<bool> {
        if self.eat_any(&["PASSWORD", "ENCRYPTED PASSWORD"]) {
            let password = if self.eat("NULL") { String::new() } else { self.string()? };
            return Ok(options.password.replace(password).is_some());
        }
        if self.eat("CONNECTION LIMIT") {
            return Ok(options.connection_limit.replace(self.integer()?).is_some());
        }
        if self.eat("VALID UNTIL") {
            return Ok(options.valid_until.replace(self.option_value()?).is_some());
        }
        for (on, off, flag) in [
            ("LOGIN", "NOLOGIN", &mut options.login),
            ("SUPERUSER", "NOSUPERUSER", &mut options.superuser),
            ("CREATEDB", "NOCREATEDB", &mut options.create_db),
            ("CREATEROLE", "NOCREATEROLE", &mut options.create_role),
            ("INHERIT", "NOINHERIT", &mut options.inherit),
            ("BYPASSRLS", "NOBYPASSRLS", &mut options.bypass_rls),
            ("REPLICATION", "NOREPLICATION", &mut options.replication),
        ] {
            if let Some(value) = self.choose([(on, true), (off, false)]) {
                return Ok(flag.replace(value).is_some());
            }
        }
        self.stop()
    }

    pub(super) fn alter_group(&mut self) -> Result<DdlStmt> {
        Ok(DdlStmt::AlterGroup(GrantStmt {
            location: self.location(),
            subject: Granted::Roles(vec![self.located_name()?]),
            grant: self.one_of([("ADD USER", true), ("DROP USER", false)])?,
            grantees: self.list(Self::role_spec)?,
            option: false,
            inherit: None,
            granted_by: None,
            cascade: false,
        }))
    }

    /// GRANT, or else REVOKE.
    pub(super) fn grant(&mut self, grant: bool) -> Result<GrantStmt> {
        let location = self.location();
        let revokes_option = !grant && self.eat_any(&["GRANT OPTION FOR", "ADMIN OPTION FOR"]);
        let privileges = self.list(Self::privilege)?;
        let subject = if self.sees("ON") || privileges.iter().any(|it| !it.columns.is_empty()) {
            Granted::Privileges(privileges, self.expect("ON", Self::privilege_target)?)
        } else {
            Granted::Roles(privileges.into_iter().map(|role| role.name).collect())
        };
        let grantees = self.grantees(grant)?;
        let (mut option, mut inherit) = (revokes_option || (grant && self.eat("WITH GRANT OPTION")), None);
        if grant && self.eat("WITH") {
            self.list(|parser| {
                match () {
                    () if parser.eat("ADMIN") => option = parser.membership_option()?,
                    () if !matches!(subject, Granted::Roles(_)) => return parser.stop(),
                    () if parser.eat("INHERIT") => inherit = Some(parser.membership_option()?),
                    () if parser.expect("SET", Self::membership_option)? => {}
                    () => {
                        return Err(Error::unsupported("GRANT with SET FALSE")
                            .hint("Every member can use SET ROLE. Grant the privileges themselves."));
                    }
                }
                Ok(())
            })?;
        }
        let granted_by = self.after("GRANTED BY", Self::role_spec)?;
        Ok(GrantStmt { grant, subject, grantees, option, inherit, granted_by, cascade: self.cascade(), location })
    }

    fn membership_option(&mut self) -> Result<bool> {
        self.one_of([("OPTION", true), ("TRUE", true), ("FALSE", false)])
    }

    fn privilege(&mut self) -> Result<AccessPriv> {
        let (has_noise_word, name) = (self.sees("ALL PRIVILEGES"), self.located_name()?);
        self.next += usize::from(has_noise_word);
        Ok(AccessPriv { name, columns: self.enclosed_if_any(Self::located_name)? })
    }

    fn privilege_target(&mut self) -> Result<PrivTarget> {
        for kind in ["table", "sequence"].into_iter().chain(ROUTINE_KINDS) {
            if self.eat(&format!("ALL {kind}s IN SCHEMA")) {
                return Ok(PrivTarget::InSchemas(kind, self.list(Self::located_name)?));
            }
        }
        // A table may be called `type`.
        let has_kind = self.peek_at(1).is_name() && !self.peek_at(1).is_any(&["TO", "FROM"]);
        Ok(match OTHER_KINDS.into_iter().chain(ROUTINE_KINDS).find(|kind| has_kind && self.eat(kind)) {
            Some(kind) if ROUTINE_KINDS.contains(&kind) => {
                PrivTarget::Routines(kind, self.list(|parser| parser.object(ObjectType::Routine))?)
            }
            Some("view") | None => PrivTarget::Named("table", self.list(Self::object_name)?),
            Some(kind) => PrivTarget::Named(kind, self.list(Self::object_name)?),
        })
    }

    /// `TO a, b`, or `FROM a, b`. A word for the kind of a role means nothing.
    fn grantees(&mut self, grant: bool) -> Result<Vec<Ident>> {
        self.require(if grant { "TO" } else { "FROM" })?;
        self.list(|parser| {
            let second = parser.peek_at(1);
            if second.is_name() && !second.is_any(&["WITH", "GRANTED", "CASCADE", "RESTRICT", "CREATE", "GRANT"]) {
                parser.eat_any(&["GROUP", "ROLE", "USER"]);
            }
            parser.role_spec()
        })
    }

    pub(super) fn default_privileges(&mut self) -> Result<DdlStmt> {
        let (location, mut schemas) = (self.location(), self.list_after("IN SCHEMA", Self::located_name)?);
        let makers = if self.eat_any(&["FOR ROLE", "FOR USER"]) { self.list(Self::role_spec)? } else { Vec::new() };
        if schemas.is_empty() {
            schemas = self.list_after("IN SCHEMA", Self::located_name)?;
        }
        let grant = self.one_of([("GRANT", true), ("REVOKE", false)])?;
        let (privileges, objects) = (self.list(Self::privilege)?, self.expect("ON", Self::name)?);
        let grantees = self.grantees(grant)?;
        self.cascade();
        let alter = AlterDefaultPrivilegesStmt { makers, schemas, grant, privileges, objects, grantees, location };
        Ok(DdlStmt::AlterDefaultPrivileges(alter))
    }

    pub(super) fn create_policy(&mut self) -> Result<DdlStmt> {
        let (name, table) = (self.ident()?, self.expect("ON", Self::object_name)?);
        let permissive = self.eat("AS PERMISSIVE") || !self.eat("AS RESTRICTIVE");
        let command = if self.eat("FOR") { self.one_of(PolicyCommand::PHRASES)? } else { PolicyCommand::All };
        Ok(DdlStmt::CreatePolicy { policy: self.policy_clauses(name, table)?, command, permissive })
    }

    pub(super) fn alter_policy(&mut self) -> Result<DdlStmt> {
        let (name, table) = (self.ident()?, self.expect("ON", Self::object_name)?);
        let new_name = self.after("RENAME TO", Self::ident)?;
        if new_name.is_some() && !self.is_at_end() {
            return self.stop();
        }
        Ok(DdlStmt::AlterPolicy { policy: self.policy_clauses(name, table)?, new_name })
    }

    fn policy_clauses(&mut self, name: Ident, table: QualifiedName) -> Result<PolicyStmt> {
        let roles = self.list_after("TO", Self::ident)?;
        let using = self.after("USING", |parser| parser.parenthesized(Self::expr))?;
        let with_check = self.after("WITH CHECK", |parser| parser.parenthesized(Self::expr))?;
        Ok(PolicyStmt { name, table, roles, using, with_check })
    }
}
