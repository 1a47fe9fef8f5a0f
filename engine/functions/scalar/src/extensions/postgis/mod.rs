//! The kernels of `postgis`, over the crate `geometry`. `formats` converts shapes, `shapes` makes and inspects them, and `pairs`
//! compares two. `bounds` lets a join find the pairs that may match.

pub mod bounds;
mod formats;
mod pairs;
mod shapes;

pub(super) fn functions() -> Vec<crate::scalar::Function> {
    [bounds::functions(), formats::functions(), pairs::functions(), shapes::functions()].concat()
}
