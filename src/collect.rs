//! Collects into B-trees with little generated code.

pub(crate) trait CollectTree: Iterator + Sized {
    /// Like `collect`, but inserts one item after the other.
    ///
    /// `collect` sorts the items of a `BTreeMap` or a `BTreeSet` first, and compiles that sort again for
    /// each caller. That pays only for large trees whose speed or memory matters. The bound
    /// `FromIterator` only lets the compiler infer the type of the items.
    fn collect_tree<T: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> T {
        let mut tree = T::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}
