//! The oids that restored rows get in columns such as `regclass`. As after PostgreSQL's dump and restore, such a value goes on
//! naming what it named, whether or not that object is restored too.

use super::Extraction;
use crate::Relation;
use tree::Renumbering;

impl<'a> Extraction<'a> {
    /// A value names the restored object, or else the object of the same name in the database that the rows go to.
    pub(super) fn oids_for_values(&self) -> Renumbering {
        let (backup, target) = (self.backup, self.target);
        let (database, new_database) = (&self.selection.database, &self.selection.new_database);
        let mut new = Renumbering { former: self.new.former.clone(), ..Renumbering::default() };
        let tables = backup.tables().map(Relation::Table);
        let relations =
            tables.chain(backup.views().map(Relation::View)).chain(backup.sequences().map(Relation::Sequence));
        for then in relations.filter(|then| then.place().0 == database.as_str()) {
            let (_, schema, name) = then.place();
            new.oids.extend(target.relation(new_database, schema, name).map(|now| (then.id().0, now.id().0)));
        }
        for then in backup.user_types(database) {
            if let Some(now) = target.find_user_type(new_database, &then.schema, &then.ty.name) {
                new.oids.extend([(then.ty.oid, now.ty.oid), (then.ty.array_oid, now.ty.array_oid)]);
            }
        }
        for then in backup.domains.values().filter(|then| then.database == *database) {
            new.oids.extend(target.find_domain(new_database, &then.schema, &then.name).map(|now| (then.oid, now.oid)));
        }
        new.oids.extend(backup.functions(database).filter_map(|then| Some((then.oid, self.namesake(then)?.oid))));
        new.oids.extend(&self.new.oids);
        // A cluster never gives an oid twice, so in the database that it came from, any other value still means the same.
        if backup.cluster() == target.cluster() && database == new_database {
            new.former = 0..0;
        }
        new
    }
}
