//! How to install, use, operate and work on Mayfly.
//!
#![doc = include_str!("rustdoc-links.txt")]
#![doc = include_str!("README.md")]

// Only rustdoc compiles this module, so editing a page never rebuilds the server.
//
// Pages link to each other by reference, as in `[text][operations#restart-a-node]`, and end with
// definitions that point to the Markdown files. `rustdoc-links.txt` defines the same labels as
// module paths, and wins in rustdoc because it comes first. `tests/tidy` checks both.

macro_rules! pages {
    ($($page:ident)*) => {$(
        #[doc = include_str!("rustdoc-links.txt")]
        #[doc = include_str!(concat!(stringify!($page), ".md"))]
        pub mod $page {}
    )*};
}

pages! {
    architecture backup cache changelog commands configuration contributing deploy guarantees import
    memory monitoring operations recipes sharding
}
