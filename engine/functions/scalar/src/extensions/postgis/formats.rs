//! Shapes to and from texts, bytes and the other types.

use crate::extensions::rows::{Bytes, Reader, by_row};
use crate::json::build::JsonWriter;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{INT4, TEXT};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::DataType;
use geometry::{Bounds, DIGITS, Modifier, Part, Shape, geojson, invalid, srid, wkb, wkt};
use proto::Result;
use types::pg_type::point::Point;
use types::{PgType, json_members, json_quoted, normalize_jsonb};

pub(super) fn functions() -> Vec<Function> {
    let feature_types = |types: &[DataType]| Some(Overload::new([types.first()?.clone(), TEXT, INT4], TEXT));
    vec![
        by_row!("st_geomfromtext", |text: String| -> Shape { wkt::parse(text)? }),
        by_row!("st_geomfromtext_in", |text: String, srid: i32| -> Shape {
            Shape { srid: srid::clamped(*srid), ..wkt::parse(text)? }
        }),
        by_row!("st_geogfromtext", |text: String| -> Shape { srid::geographic(wkt::parse(text)?)? }),
        by_row!("st_geomfromgeojson", |text: String| -> Shape { geojson::parse(text, srid::WGS84)? }),
        by_row!("st_geomfromwkb", |shape: Shape| -> Shape { complete(shape)? }),
        by_row!("st_geomfromwkb_in", |shape: Shape, srid: i32| -> Shape {
            Shape { srid: srid::clamped(*srid), ..complete(shape)? }
        }),
        by_row!("geography", |shape: Shape| -> Shape { srid::geographic(shape.clone())? }),
        Function::fixed("shape_bytes", [DataType::Binary], DataType::Binary, |call| call.array(0)),
        by_row!("box2d", |shape: Shape| -> Option<Bounds> { Bounds::of(&shape.part) }),
        by_row!("geometry_of_box", |bounds: Bounds| -> Shape {
            Shape { srid: 0, has_z: false, part: bounds.envelope() }
        }),
        by_row!("geometry_of_point", |at: Point| -> Shape {
            Shape { srid: 0, has_z: false, part: Part::Point(Some([at.x, at.y, 0.0])) }
        }),
        by_row!("geometry_to_point", |shape: Shape| -> Option<Point> {
            shape.point("point")?.map(|[x, y, _]| Point { x, y })
        }),
        by_row!("geometry_to_json", |shape: Shape| -> String { geojson::text(shape, DIGITS, geojson::SHORT_CRS)? }),
        by_row!("geometry_to_jsonb", |shape: Shape| -> String {
            normalize_jsonb(&geojson::text(shape, DIGITS, geojson::SHORT_CRS)?)?
        }),
        by_row!("st_astext", |shape: Shape, places: i32| -> String { wkt::text(shape, *places, false) }),
        by_row!("st_asewkt", |shape: Shape, places: i32| -> String { wkt::text(shape, *places, true) }),
        by_row!("st_asbinary", |shape: Shape, order: String| -> Bytes { binary(shape, order, false) }),
        by_row!("st_asewkb", |shape: Shape, order: String| -> Bytes { binary(shape, order, true) }),
        by_row!("st_asgeojson", |shape: Shape, places: i32, options: i32| -> String {
            geojson::text(shape, *places, *options)?
        }),
        Function::new("geojson_feature", feature_types, features).typed(),
        by_row!("postgis_typmod_type", |typmod: i32| -> String { modifier(*typmod).tag() }),
        by_row!("postgis_typmod_srid", |typmod: i32| -> i32 { modifier(*typmod).srid() }),
        by_row!("postgis_typmod_dims", |typmod: i32| -> Option<i32> {
            (*typmod >= 0).then(|| 2 + i32::from(modifier(*typmod).has_z()))
        }),
    ]
}

fn complete(shape: &Shape) -> Result<Shape> {
    shape.part.check_complete().map(|()| shape.clone())
}

fn binary(shape: &Shape, order: &str, is_extended: bool) -> Bytes {
    Bytes(wkb::encode_as(shape, wkb::Form { is_extended, is_big_endian: order.eq_ignore_ascii_case("xdr") }))
}

fn modifier(typmod: i32) -> Modifier {
    Modifier(typmod.max(0).cast_unsigned())
}

/// `(row, the name of its shape or '', decimal places)`. The other fields become the properties.
fn features(call: &Call) -> datafusion::common::Result<ArrayRef> {
    let (rows, writer, fields) =
        (call.array(0)?, JsonWriter::of(call, 0)?, call.types[0].row_fields().unwrap_or_default());
    let (mut names, mut places) = (Reader::<String>::new(call.args.get(1))?, Reader::<i32>::new(call.args.get(2))?);
    let mut feature = |row: usize| -> Result<Option<String>> {
        let (true, Some(name), Some(places)) = (rows.is_valid(row), names.at(row)?, places.at(row)?) else {
            return Ok(None);
        };
        let is_meant = |(own, ty): &(String, PgType)| {
            matches!(ty, PgType::Geometry(_) | PgType::Geography(_)) && (name.is_empty() || own == name)
        };
        let column = fields.iter().position(is_meant).ok_or_else(|| invalid("geometry column is missing"))?;
        let shape = match rows.as_struct().column(column).as_binary::<i32>() {
            shapes if shapes.is_null(row) => "null".to_owned(),
            shapes => geojson::text(&wkb::decode(shapes.value(row))?, *places, geojson::CRS_UNLESS_WGS84)?,
        };
        let (mut object, mut properties) = (String::new(), String::new());
        writer.write(row, &mut object).map_err(crate::error::to_error)?;
        for (_, (name, value)) in json_members(&object)?.into_iter().enumerate().filter(|(at, _)| *at != column) {
            properties.push_str(if properties.is_empty() { "" } else { ", " });
            json_quoted(&name.unwrap_or_default(), &mut properties);
            properties.extend([": ", value]);
        }
        Ok(Some(format!(r#"{{"type": "Feature", "geometry": {shape}, "properties": {{{properties}}}}}"#)))
    };
    Output::try_of(call, (0..call.rows).map(|row| feature(row).transpose()))?.texts()
}
