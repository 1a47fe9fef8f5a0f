//! Literals of `regclass` and the other object identifier types. The constant is the object's oid.

use crate::Binder;
use proto::{Error, Result};
use tree::Expr;
use types::{PgType, dimensions_of, split_array};

impl Binder<'_> {
    /// `ty` is an object identifier type, or an array of one.
    pub(crate) fn object_constant(&self, text: &str, ty: &PgType) -> Result<Expr> {
        let (object, 1..) = ty.innermost() else {
            return Ok(Expr::constant(ty.clone(), self.oid_of(text, ty)?.to_string()));
        };
        if dimensions_of(text) > 1 {
            return Err(Error::unsupported(format_args!("an array of {object} with several dimensions"))
                .hint("Use an array of oid or text."));
        }
        let oid = |name: Option<String>| match name {
            Some(name) => self.oid_of(&name, object).map(|oid| oid.to_string()),
            None => Ok("NULL".to_owned()),
        };
        let oids = split_array(text, ty)?.into_iter().map(oid).collect::<Result<Vec<_>>>()?;
        Ok(Expr::constant(PgType::Array(Box::new(object.clone())), format!("{{{}}}", oids.join(","))))
    }

    fn oid_of(&self, text: &str, ty: &PgType) -> Result<u32> {
        let name = text.trim();
        match name.parse() {
            Ok(oid) => Ok(oid),
            Err(_) if name == "-" => Ok(0),
            Err(_) => match PgType::parse(name).filter(|own| *ty == PgType::Regtype && !own.yields_name()) {
                Some(built_in) => Ok(built_in.oid()),
                None => self.environment.catalog.object(ty, name),
            },
        }
    }
}
