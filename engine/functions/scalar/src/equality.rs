//! DataFusion compares and hashes functions, expressions and logical nodes. These macros serve those whose fields rule out a derive.

/// Implements `Hash` by a key, which equal values must share: `hashed_by!(FoldResult, |it| &it.name);`.
#[macro_export]
macro_rules! hashed_by {
    ($name:ty, |$it:ident| $key:expr) => {
        impl std::hash::Hash for $name {
            fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
                let $it = self;
                std::hash::Hash::hash(&$key, state);
            }
        }
    };
}

/// Implements `PartialEq`, `Eq` and `Hash` by one key, so that they cannot disagree.
#[macro_export]
macro_rules! identified_by {
    ($name:ty, |$it:ident| $key:expr) => {
        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                let [own, other] = [self, other].map(|$it| $key);
                own == other
            }
        }

        impl Eq for $name {}

        $crate::hashed_by!($name, |$it| $key);
    };
}
