//! The Redis modules whose data types and commands are built in.

/// A module that Redis 8 bundles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Module {
    Json,
    Bloom,
}

/// A set of modules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Modules(u8);

impl Module {
    pub(crate) const ALL: [Self; 2] = [Self::Json, Self::Bloom];

    /// The version that Redis 8.8 reports for each.
    pub(crate) const VERSION: i64 = 80800;

    /// The name in MODULE LIST.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Json => "ReJSON",
            Self::Bloom => "bf",
        }
    }

    /// What its values are called in messages.
    pub(crate) fn values(self) -> &'static str {
        match self {
            Self::Json => "JSON documents",
            Self::Bloom => "Bloom filters",
        }
    }

    /// `name` is what TYPE returns.
    pub(crate) const fn of_type(name: &str) -> Option<Self> {
        match name.as_bytes() {
            b"ReJSON-RL" => Some(Self::Json),
            b"MBbloom--" => Some(Self::Bloom),
            _ => None,
        }
    }

    /// `name` is in lower case.
    pub(crate) fn of_command(name: &str) -> Option<Self> {
        match name.split_once('.')?.0 {
            "json" => Some(Self::Json),
            "bf" => Some(Self::Bloom),
            _ => None,
        }
    }
}

impl Modules {
    pub(crate) fn insert(&mut self, module: Module) {
        self.0 |= 1 << module as u8;
    }

    pub(crate) fn contains(self, module: Module) -> bool {
        self.0 >> module as u8 & 1 == 1
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Module> {
        Module::ALL.into_iter().filter(move |module| self.contains(*module))
    }
}

impl FromIterator<Module> for Modules {
    fn from_iter<I: IntoIterator<Item = Module>>(modules: I) -> Self {
        let mut all = Self::default();
        modules.into_iter().for_each(|module| all.insert(module));
        all
    }
}
