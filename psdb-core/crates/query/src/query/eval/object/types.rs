//! The names of types, built-in functions and methods.

/// A type.
#[allow(clippy::enum_variant_names)] // Python's own names
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::query) enum Type {
    NoneType,
    Bool,
    Int,
    Float,
    Str,
    List,
    Tuple,
    Dict,
    Set,
    Range,
    Keys,
    Values,
    Items,
    Function,
    Builtin,
    Type,
    MethodDescriptor,
    Generator,
    Map,
    Filter,
    Zip,
    Enumerate,
    Reversed,
    ListReversed,
    DateTime,
    Date,
    TimeDelta,
    TimeZone,
    ZoneInfo,
    RelativeDelta,
    Match,
    Object,
    Other(&'static str),
}

impl Type {
    /// The types that have a name in the language.
    pub(in crate::query) const NAMED: [(&'static str, Type); 23] = [
        ("bool", Type::Bool),
        ("int", Type::Int),
        ("float", Type::Float),
        ("str", Type::Str),
        ("list", Type::List),
        ("tuple", Type::Tuple),
        ("dict", Type::Dict),
        ("set", Type::Set),
        ("range", Type::Range),
        ("type", Type::Type),
        ("map", Type::Map),
        ("filter", Type::Filter),
        ("zip", Type::Zip),
        ("enumerate", Type::Enumerate),
        ("reversed", Type::Reversed),
        ("datetime", Type::DateTime),
        ("date", Type::Date),
        ("timedelta", Type::TimeDelta),
        ("timezone", Type::TimeZone),
        ("ZoneInfo", Type::ZoneInfo),
        ("relativedelta", Type::RelativeDelta),
        ("object", Type::Object),
        ("NoneType", Type::NoneType),
    ];

    /// The name, as messages show it.
    pub(in crate::query) fn name(self) -> &'static str {
        match self {
            Type::Keys => "dict_keys",
            Type::Values => "dict_values",
            Type::Items => "dict_items",
            Type::Function => "function",
            Type::Builtin => "builtin_function_or_method",
            Type::MethodDescriptor => "method_descriptor",
            Type::Generator => "generator",
            Type::ListReversed => "list_reverseiterator",
            Type::Match => "re.Match",
            Type::DateTime => "datetime.datetime",
            Type::Date => "datetime.date",
            Type::TimeDelta => "datetime.timedelta",
            Type::TimeZone => "datetime.timezone",
            Type::ZoneInfo => "zoneinfo.ZoneInfo",
            Type::Other(name) => name,
            named => {
                let found = Type::NAMED.iter().find(|(_, other)| *other == named);
                found.map_or("object", |(name, _)| name)
            }
        }
    }

    /// Whether objects of this type are also instances of `other`. For example, a `bool` is an
    /// `int`.
    pub(in crate::query) fn is(self, other: Type) -> bool {
        self == other
            || matches!(
                (self, other),
                (_, Type::Object) | (Type::Bool, Type::Int) | (Type::DateTime, Type::Date)
            )
    }

    /// Whether it is a type of the module `datetime`.
    pub(in crate::query) fn is_time(self) -> bool {
        matches!(self, Type::DateTime | Type::Date | Type::TimeDelta | Type::TimeZone)
    }

    /// Whether its values are those of `datetime::time`.
    pub(in crate::query) fn is_about_time(self) -> bool {
        self.is_time() || matches!(self, Type::ZoneInfo | Type::RelativeDelta)
    }
}

/// Makes an enum of names with a table from name to variant.
macro_rules! named {
    ($(#[$doc:meta])* $enum:ident { $($variant:ident = $name:literal),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(in crate::query) enum $enum { $($variant),* }

        impl $enum {
            /// All variants.
            pub(in crate::query) const ALL: &[$enum] = &[$($enum::$variant),*];

            /// The variant with this name.
            pub(in crate::query) fn named(name: &str) -> Option<$enum> {
                match name {
                    $($name => Some($enum::$variant),)*
                    _ => None,
                }
            }

            /// The name in the language.
            pub(in crate::query) fn name(self) -> &'static str {
                match self {
                    $($enum::$variant => $name),*
                }
            }
        }
    };
}

named! {
    /// A built-in function.
    Builtin {
        Len = "len", Min = "min", Max = "max", Sum = "sum", Any = "any", All = "all",
        Abs = "abs", Round = "round", Sorted = "sorted", IsInstance = "isinstance",
        ReSearch = "re.search", ReMatch = "re.match", ReFullMatch = "re.fullmatch",
        ReFindAll = "re.findall", ReSub = "re.sub",
        FromIsoFormat = "datetime.fromisoformat", FromTimestamp = "datetime.fromtimestamp",
        UtcFromTimestamp = "datetime.utcfromtimestamp", StrPTime = "datetime.strptime",
        DateFromIsoFormat = "date.fromisoformat", DateFromTimestamp = "date.fromtimestamp",
        Floor = "math.floor", Ceil = "math.ceil", Trunc = "math.trunc", FAbs = "math.fabs",
        CopySign = "math.copysign", FMod = "math.fmod", FSum = "math.fsum", Gcd = "math.gcd",
        Lcm = "math.lcm", IsNan = "math.isnan", IsInf = "math.isinf", IsFinite = "math.isfinite",
        IsClose = "math.isclose", Sqrt = "math.sqrt", Hypot = "math.hypot", Dist = "math.dist",
        Radians = "math.radians", Degrees = "math.degrees", Pow = "math.pow", Exp = "math.exp",
        Log = "math.log", Log2 = "math.log2", Log10 = "math.log10", Log1p = "math.log1p",
        Sin = "math.sin", Cos = "math.cos", Tan = "math.tan", Asin = "math.asin",
        Acos = "math.acos", Atan = "math.atan", Atan2 = "math.atan2", Tanh = "math.tanh",
    }
}

impl Builtin {
    /// Whether the last digits of its results depend on the system's library.
    pub(in crate::query) fn depends_on_machine(self) -> bool {
        use Builtin::{Acos, Asin, Atan, Atan2, Cos, Exp, Log, Log1p, Log2, Log10, Pow, Sin};
        matches!(self, Pow | Exp | Log | Log2 | Log10 | Log1p | Sin | Cos | Builtin::Tan)
            || matches!(self, Asin | Acos | Atan | Atan2 | Builtin::Tanh)
    }
}

named! {
    /// A method of one type or of several.
    Method {
        Lower = "lower", Upper = "upper", Title = "title", Capitalize = "capitalize",
        CaseFold = "casefold", Strip = "strip", LStrip = "lstrip", RStrip = "rstrip",
        Split = "split", RSplit = "rsplit", SplitLines = "splitlines", Join = "join",
        Replace = "replace", StartsWith = "startswith", EndsWith = "endswith", Find = "find",
        RFind = "rfind", Index = "index", Count = "count", IsDigit = "isdigit",
        IsAlpha = "isalpha", IsAlnum = "isalnum", IsSpace = "isspace", IsUpper = "isupper",
        IsLower = "islower", ZFill = "zfill", RemovePrefix = "removeprefix",
        RemoveSuffix = "removesuffix", Partition = "partition", Format = "format",
        Get = "get", Keys = "keys", Values = "values", Items = "items",
        Union = "union", Intersection = "intersection", Difference = "difference",
        SymmetricDifference = "symmetric_difference", IsSubset = "issubset",
        IsSuperset = "issuperset", IsDisjoint = "isdisjoint",
        Group = "group", Groups = "groups", IsoFormat = "isoformat",
        Weekday = "weekday", IsoWeekday = "isoweekday", IsoCalendar = "isocalendar",
        ToOrdinal = "toordinal", StrFTime = "strftime", Date = "date", Timestamp = "timestamp",
        AsTimeZone = "astimezone", UtcOffset = "utcoffset", TotalSeconds = "total_seconds",
    }
}

impl Method {
    /// Whether objects of type `of` have this method.
    pub(in crate::query) fn belongs_to(self, of: Type) -> bool {
        match self {
            Method::Index | Method::Count => {
                matches!(of, Type::Str | Type::List | Type::Tuple | Type::Range)
            }
            Method::Get | Method::Keys | Method::Values | Method::Items => of == Type::Dict,
            Method::Union
            | Method::Intersection
            | Method::Difference
            | Method::SymmetricDifference
            | Method::IsSubset
            | Method::IsSuperset => of == Type::Set,
            Method::IsDisjoint => matches!(of, Type::Set | Type::Keys | Type::Items),
            Method::Group | Method::Groups => of == Type::Match,
            Method::Replace => matches!(of, Type::Str | Type::DateTime | Type::Date),
            Method::IsoFormat
            | Method::Weekday
            | Method::IsoWeekday
            | Method::IsoCalendar
            | Method::ToOrdinal
            | Method::StrFTime => matches!(of, Type::DateTime | Type::Date),
            Method::Date | Method::Timestamp | Method::AsTimeZone | Method::UtcOffset => {
                of == Type::DateTime
            }
            Method::TotalSeconds => of == Type::TimeDelta,
            _ => of == Type::Str,
        }
    }

    /// Whether it came with level 4.
    pub(in crate::query) fn is_new(self) -> bool {
        self.is_of_times() || self == Method::Groups
    }

    /// Whether it is one of the methods of times that came with level 4. No value of a document
    /// has them.
    pub(in crate::query) fn is_of_times(self) -> bool {
        let has = |of| self.belongs_to(of);
        (has(Type::DateTime) || has(Type::TimeDelta))
            && !matches!(self, Method::IsoFormat | Method::Replace)
    }
}
