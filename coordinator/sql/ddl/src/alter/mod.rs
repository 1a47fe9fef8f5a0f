//! ALTER. `alter_table` routes the commands of a table, and `alter_object` changes the name, schema or owner of any object.

pub mod alter_column;
pub mod alter_object;
pub mod alter_table;
pub mod identity;
pub mod materialized_columns;
pub mod table_options;
pub mod type_change;
mod type_effect;
