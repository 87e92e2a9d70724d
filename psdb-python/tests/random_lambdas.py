"""Writes random films, and the sources of random lambdas over them.

The lambdas take values from globals, closures, defaults and attributes, and call functions that are
written with them. A film is a dict, a dataclass, or a model of pydantic with aliases.
"""

import re
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

WORDS = ["alien", "Alien", "brazil", "Ran", "it's", 'a"b', "ß", "über", "", "a\\b", "x y", "{0}"]
TAGS = ["drama", "war", "noir", "comedy", "short"]
START = datetime(2020, 12, 30, tzinfo=UTC)
ZONES = [UTC, timezone(timedelta(hours=5, minutes=30)), timezone(-timedelta(hours=8))]

# The body of a function that returns the classes of one kind of model.
_MODELS = """
    {decorator}
    class Made({base}):
        city: str
        crew: int

    {decorator}
    class Cash({base}):
        amount: int
        has_fields: ClassVar[bool] = True

    {decorator}
    class Card({base}):
        amount: int
        bank: str

    {decorator}
    class Film({base}):
        {id}
        year: int
        rating: float
        title: str
        tags: list[str]
        at: datetime
        end: datetime | None
        shown: list[datetime]
        day: date
        price: Decimal
        color: Color
        owner: UUID
        made: Made | None
        paid: Cash | Card
        code: int | str
        labels: set[str]
        size: tuple[int, int]
        minutes: int | None
        seats: int = 7

    return SimpleNamespace(**locals())
"""

HEADER = """\
import dataclasses, datetime as dt, enum, math, pydantic, re, re as regex
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from math import floor, sqrt as root
from types import SimpleNamespace
from typing import ClassVar
from uuid import UUID

__query__ = True

class Color(enum.Enum):
    RED = "r"
    GREEN = "g"
    NONE = ""

class Aliased(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(alias_generator=str.upper)

def between(value, low, high=1990):
    return low <= value < high

def is_after(time, since):
    return time > since

class Scale:
    factor = 2
    def of(self, number):
        return number * self.factor

scale, either = Scale(), lambda a, b: lambda f: a(f) or b(f)
"""
HEADER += "def plain():" + _MODELS.format(
    decorator="@dataclasses.dataclass", base="", id="_id: str"
)
HEADER += "def aliased():" + _MODELS.format(
    decorator="", base="Aliased", id="id: str = pydantic.Field(alias='_id')"
)

# For each type the forms of its expressions. <x> is an expression, $x an outside value, @x a field.
FORMS = {
    "int": ["@year"] * 6
    + """@minutes | @made.crew | len(<str>) | len(@tags) | (<int> + $small) | (<int> % $small)
    | (<int> // $small) | floor(<float>) | max(<int>, $int) | @size[0] | (@minutes or $int)
    | (<int> if <test> else $int) | sum(len(t) for t in @tags if t != $tag) | abs(<int> - $int)
    | @paid.amount | scale.of(<int>) | $ranks.get(@title, $int) | $by_crew[@made.crew]""".split(
        "|"
    ),
    "float": ["@rating"] * 4
    + "(<float> * $small) | root(<int>) | math.log(<int>) | round(<float> / $small, 1)".split("|"),
    "str": ["@title"] * 5
    + """@made.city | <str>.lower() | <str>[:$small] | (<str> + $str) | @tags[0]
    | f"{@title}{$str}" | f"{@title!s:.{$small}}" | $str.join(@tags)
    | min(@tags, key=lambda date: (len(date), date), default=$str)
    | $pattern.sub($tag, <str>)""".split("|"),
    "time": """@at + $span | @at - timedelta(hours=$small) | (@end or $time) + $span
    | (@at + $span if <test> else $time) | max(@at + $span, $time)""".split("|"),
    "test": ["<int> ~ $int", "$int ~ <int>", "<float> ~ $float", "<str> ~ $str"] * 3
    + ["@at ~ $time", "$time ~ @at", "@day ~ $day", "@price ~ $price"] * 2
    + """$int <= <int> < $int + 25 | @year in $ints | @year not in $int_set | @title in $strs
    | @title in {$str, $str, "Ran"} | @year in ($int, $int, 1970) | $tag in @tags
    | <str>.startswith($str[:1]) | <str>.endswith(($str, "n")) | @minutes is None
    | $pattern.search(<str>) | regex.match($str[:1].lower().strip("{"), <str>, re.I)
    | any(t in $tag_set for t in @tags) | all(len(now) > $small for now in @tags)
    | set(@tags) & $tag_set | $tag_set <= set(@tags) | @tags == $tags
    | @tags not in $tag_set.union("x") | @size not in $pairs
    | [t for t in @tags if any(t == u for u in $tags)] | @year in range($int, $int + 30)
    | (lambda a, b=$int: a ~ b)(<int>) | @end ~ $time | $time <= @at < $time + timedelta(days=2)
    | @at in $times | @at ~ $time - dt.timedelta(hours=$small) | @at + $span ~ $time
    | @at - $time ~ $span | any(t ~ $time for t in @shown) | $time in @shown | $time in set(@shown)
    | $by_time.get(@at, 0) ~ $small | $by_pair.get((@at, 1)) | <time> ~ $time
    | between(<int>, $int) | between(@year, high=$int, low=$int) | is_after(@at, $time)
    | any(t in @tags for t in $tags) | all(t in @tags for t in $tags) | @made is None
    | @made and @made.city ~ $str | @paid.bank ~ $str | @code ~ $int | @code in ($int, $str)
    | @at.date() ~ $day | @day + timedelta(days=$small) ~ $day | (@end or $time) ~ $time
    | @at ~ $naive or @year > $int | @owner ~ $uuid | @owner in $uuids | @color == $color
    | @color is not $color | @color in $colors | @size ~ $pair | @size in $pairs
    | (@year, @title) ~ ($int, $str) | (@at, @year) ~ ($time, $int) | @rating < $infinity
    | $nothing is None or @year < $nothing.value | @year > $int or $small.value > @year
    | $flag and <test> | (<test> if $flag else <test>) | @title in $ranks
    | isinstance(@minutes, (int, float)) | $tag in @labels""".split("|"),
}
# What needs the types of the fields.
MODEL_FORMS = """@at.year ~ 2021 | @at.hour ~ $small * 4 | @end - @at ~ $span | @end ~ @at
    | @day.weekday() ~ $small | @color.value ~ "g" | @color.name.startswith("R")
    | not @color or <test>
    | @labels & $tag_set | @labels == $tag_set | @labels <= $tag_set | str(@owner) ~ str($uuid)
    | any(t.day == 1 for t in @shown) | max(@at, $time).hour ~ 12 | float(@price) ~ $float
    | sorted(@shown, key=lambda t: t.hour)[0] ~ $time | f"{@at:%Y-%m}" ~ "2021-01"
    | @end and @end.day ~ $small | @size + (1,) ~ $pair | @day in {t.date() for t in @shown}
    | [t - @at for t in @shown if t ~ @at] | @at + $span in @shown
    | any(n and t.hour > 9 for n, t in enumerate(@shown)) | max(@shown) ~ $time
    | @seats ~ $small * 2 | sorted(@shown)[0] ~ @at | @at in @shown""".split("|")
MODEL_TIMES = "@at | @end | (@end or @at) | max(@at, $time) | min(@shown)".split("|")
# What PSDB may refuse, since it could not compute Python's result. After a step of a pipeline it
# takes the stored forms instead.
HARD_FORMS = """@price * $small ~ $price | @at ~ "2021-01-01" | @at ~ $day | @color ~ "g"
    | isinstance(@paid, plain().Card) | @size == [1, $small] | @price ~ $float""".split("|")

PATCHES = """{"year": <int>} | {"end": <time>, "title": <str>} | dict(rating=<float>, at=<time>)
    | {**$changes, "tags": [*@tags, $tag]} | {"made": {"city": <str>, "crew": $small}}
    | {"made": @made, "shown": [*@shown, <time>]} | {"paid": @paid, "minutes": <int>}
    | {"minutes": <int>} if <test> else $changes | dict($changes, year=<int>)
    | {name: <int> for name in ("year", "minutes")}""".split("|")

# The steps of pipelines. A path is in quotes, and anything else is the body of a lambda.
PIPELINES = """filter <test>; set <time>; filter f["new"] ~ $time; sort 'new'; select '_id'
    | set <time>; down f["new"]; select f["new"] + $span
    | set <time>; group 'made.city'; down 'most'; filter f["least"] ~ $time
    | set <time>; group 'new' | set <time>; set f["new"] + $span; sort f["new"]; select 'new'
    | set <int>; filter <test>; group 'made.crew' | set <int>; group 'minutes'; sort 'least'
    | filter <test>; down 'made.city'; select 'made.crew' | sort <time>; select <str>
    | join 'made.city'; filter <test>; set <int>; sort 'new'; select 'paid.bank'
    | set <str>; filter <test>; select <int> | unnest 'shown'; filter f["new"] ~ $time; select '_id'
    | select <time>; filter f ~ $time; sort f""".split("|")


def some(rng, make, most=4):
    return [make() for _ in range(rng.randint(0, most))]


def a_time(rng):
    return START + timedelta(hours=rng.randrange(0, 120, 6), microseconds=rng.choice([0, 0, 1]))


def value(rng, kind, module):
    """An outside value or the value of a field."""

    def of(kind):
        return lambda: value(rng, kind, module)

    makers = {
        "int": lambda: rng.randrange(1950, 2000, 2),
        "small": lambda: rng.randint(1, 5),
        "float": lambda: rng.randint(0, 40) / 4,
        "str": lambda: rng.choice(WORDS),
        "tag": lambda: rng.choice(TAGS),
        "time": lambda: a_time(rng).astimezone(rng.choice(ZONES)),
        "naive": lambda: a_time(rng).replace(tzinfo=None),
        "day": lambda: date(2020, 12, 29) + timedelta(days=rng.randrange(7)),
        "span": lambda: timedelta(hours=rng.randrange(-12, 48, 6)),
        "price": lambda: Decimal(rng.randrange(0, 1000, 55)) / 100,
        "uuid": lambda: UUID(int=rng.randrange(8) << 125),
        "color": lambda: rng.choice(list(module.Color)),
        "pair": lambda: (rng.randint(1, 3), rng.randint(1, 3)),
        "flag": lambda: rng.choice([True, 1, "yes", False, None]),
        "nothing": lambda: None,
        "infinity": lambda: float("inf"),
        "pattern": lambda: re.compile(rng.choice(["^a", "[lr]", "n\\b"]), rng.choice([0, re.I])),
        "ranks": lambda: {word: of("int")() for word in some(rng, of("str"), 8)},
        "changes": lambda: {"title": of("str")(), "end": of("time")()},
        "by_time": lambda: {time: of("small")() for time in some(rng, of("time"), 8)},
        "by_pair": lambda: {(time, 1): True for time in some(rng, of("time"), 8)},
        "by_crew": lambda: {crew: of("int")() for crew in range(1, 5)},
    }
    if kind in makers:
        return makers[kind]()
    if kind.endswith("_set"):
        return rng.choice([set, frozenset])(some(rng, of(kind[:-4])))
    container = list if kind == "tags" else rng.choice([list, tuple, set])
    return container(some(rng, of(kind[:-1]), 2 if kind == "tags" else 6))


def film(rng, number, module):
    """A film as a dict. Its times have offsets, and it may lack the field that has a default."""

    def of(kind):
        return value(rng, kind, module)

    return {
        "_id": f"{number:03}",
        "year": of("int"),
        "rating": of("float"),
        "title": of("str"),
        "tags": some(rng, lambda: of("tag"), 3),
        "at": of("time"),
        "end": rng.choice([None, of("time"), of("time")]),
        "shown": some(rng, lambda: of("time")),
        "day": of("day"),
        "price": of("price"),
        "color": of("color"),
        "owner": of("uuid"),
        "made": None if rng.random() < 0.15 else {"city": of("str"), "crew": of("small")},
        "paid": {"amount": of("int")} | rng.choice([{}, {"bank": of("str")}]),
        "code": rng.choice([of("int"), of("str")]),
        "labels": set(of("tag_set")),
        "size": of("pair"),
        "minutes": rng.choice([None, of("int"), of("int")]),
    } | rng.choice([{}, {"seats": of("small")}])


def untidy(rng, film):
    """A film that may lack a field, or have a value of another type."""
    document = dict(film)
    if rng.random() < 0.2:
        del document[rng.choice(sorted(document.keys() - {"_id"}))]
    if rng.random() < 0.2:
        document[rng.choice(["year", "rating", "title", "at"])] = rng.choice([None, True, 1970.0])
    return document


def spelled(rng, time):
    """One of the texts that other programs write for a time. It keeps the offset."""
    digits = "microseconds" if time.microsecond else rng.choice(["minutes", "milliseconds", "auto"])
    text = time.isoformat(rng.choice("TT "), digits)
    return rng.choice([text, text.replace("+00:00", "Z"), f"{time:%Y%m%dT%H%M%S.%f%z}"])


class Source:
    """Writes one function that returns a list of lambdas, and says which values it needs."""

    def __init__(self, rng, number, has_model, role):
        self.rng, self.number, self.has_model, self.role = rng, number, has_model, role
        self.kinds = []
        self.setup = []
        self.defaults = ""
        self.is_in_helper = False
        self.may_be_refused = False
        #: For a pipeline, the name of each step.
        self.steps = []

        made = getattr(self, role)()
        self.text = "\n    ".join([f"def make_{number}(given):", *self.setup, made])

    def filter(self):
        body = self.condition(self.rng.choice([0, 0, 1, 1, 2]))
        head = f"lambda f{self.defaults}"
        return self.rng.choice(
            [
                f"return [{head}: {body}]",
                f"return ('ünï', lambda f: not f, {head}: {body}, lambda f: f)[2:3]",
                f"return [{head}:  # why\n        {body}\n    ]",
                f"def g(f{self.defaults}):\n        'Why.'\n        return {body}\n    return [g]",
            ]
        )

    def sort(self):
        condition = self.rng.choice(["True", self.condition(0)])
        key = self.expression(self.rng.choice(["int", "float", "str", "time"]), 0)
        return f"return [lambda f{self.defaults}: {condition}, lambda f{self.defaults}: {key}]"

    def patch(self):
        body = self.filled(self.rng.choice(PATCHES), 0)
        return f"return [lambda f{self.defaults}: {body}]"

    def pipeline(self):
        steps = [it.strip().split(" ", 1) for it in self.rng.choice(PIPELINES).split(";")]
        self.steps = [name for name, _ in steps]
        bodies = [self.filled(form, 0) for _, form in steps]
        each = (it if it[0] == "'" else f"lambda f{self.defaults}: {it}" for it in bodies)
        return f"return [{', '.join(each)}]"

    def condition(self, depth):
        if depth == 0:
            return self.expression("test", 0)
        form = self.rng.choice(["{} and {}", "{} or {}", "{} or {}", "not {} and {}"])
        return "(" + form.format(self.condition(depth - 1), self.condition(0)) + ")"

    def expression(self, kind, depth):
        if kind == "test" and depth < 2 and self.rng.random() < 0.1:
            a, b = self.helper(depth + 1), self.helper(depth + 1)
            self.setup.append(f"{a}_or, {a}_both = either({a}, {b}), [{a}, {b}]")
            forms = [f"{a}(f)", f"({a}(f) and {b}(f))", f"{a}_or(f)"]
            return self.rng.choice([*forms, f"all(test(f) for test in {a}_both)"])

        forms, chance = FORMS[kind], self.rng.random()
        if self.has_model and kind in ("test", "time") and chance < 0.3:
            forms = MODEL_FORMS if kind == "test" else MODEL_TIMES
        elif self.has_model and kind == "test" and chance < 0.32 and self.role != "pipeline":
            forms, self.may_be_refused = HARD_FORMS, True
        text = self.filled(self.rng.choice(forms[:3] if depth > 2 else forms), depth)
        return f"({text})" if kind in ("test", "time") else text

    def helper(self, depth):
        """Defines a function with a condition, and returns its name."""
        before, self.is_in_helper = self.is_in_helper, True
        body = self.expression("test", depth)
        self.is_in_helper = before
        name = f"helper_{len(self.setup)}"
        self.setup.append(
            self.rng.choice([f"def {name}(f): return ", f"{name} = lambda f: "]) + body
        )
        return name

    def filled(self, form, depth):
        def part(match):
            if match[1]:
                return self.expression(match[1], depth + 1)
            if match[2]:
                return self.outside(match[2])
            if match[3]:
                names = match[3].split(".")
                return "f" + "".join(f".{n}" if self.has_model else f"['{n}']" for n in names)
            return self.rng.choice(["<", "<=", ">", ">=", "<", ">", "==", "!="])

        return re.sub(r"<(\w+)>|\$(\w+)|@((?:made|paid)\.\w+|\w+)|~", part, form.strip())

    def outside(self, kind):
        at = len(self.kinds)
        self.kinds.append(kind)
        name, given = f"{kind}_{self.number}_{at}", f"given[{at}]"
        match self.rng.randrange(5):
            case 0:
                self.setup.append(f"global {name}; {name} = {given}")
            case 1 if not self.is_in_helper:
                self.defaults += f", {name}={given}"
            case 2:
                self.setup.append(f"{name} = SimpleNamespace(a={{'b': {given}}})")
                return f"{name}.a['b']"
            case 3:
                return given
            case _:
                self.setup.append(f"{name} = {given}")
        return name
