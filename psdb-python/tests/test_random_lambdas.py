"""Random real lambdas select the same documents as CPython's own `filter`.

The lambdas are written to a module, which is imported. They take values from globals, closures,
defaults and attributes. CPython runs them on the objects that were inserted, and PSDB on a database
without indexes and on one with indexes. PSDB_LAMBDAS and PSDB_SEED choose other lambdas.
"""

import dataclasses
import importlib.util
import os
import random
import re
import warnings
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import psdb

COUNT = int(os.environ.get("PSDB_LAMBDAS", 2000))
SEED = int(os.environ.get("PSDB_SEED", 35))

WORDS = ["alien", "Alien", "brazil", "Ran", "it's", 'a"b', "ß", "über", "", "a\\b", "x y", "{0}"]
TAGS = ["drama", "war", "noir", "comedy", "short"]
START = datetime(2020, 12, 30, tzinfo=UTC)
INDEXES = ["year", "rating", "title", "tags", "at", "day", "price", "color", "owner", "made.city"]

HEADER = """\
import dataclasses, datetime as dt, enum, math, re, re as regex
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from math import floor, sqrt as root
from types import SimpleNamespace
from uuid import UUID

class Color(enum.Enum):
    RED = "r"
    GREEN = "g"
    NONE = ""

@dataclasses.dataclass
class Made:
    city: str
    crew: int

@dataclasses.dataclass
class Film:
    _id: str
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
    made: Made
    labels: set[str]
    size: tuple[int, int]
    minutes: int | None
"""

# For each type the forms of its expressions. <x> is an expression, $x an outside value, @x a field.
FORMS = {
    "int": ["@year"] * 6
    + """@minutes | @made.crew | len(<str>) | len(@tags) | (<int> + $small) | (<int> % $small)
    | (<int> // $small) | floor(<float>) | max(<int>, $int) | @size[0] | (@minutes or $int)
    | (<int> if <test> else $int) | sum(len(t) for t in @tags if t != $tag) | abs(<int> - $int)
    | $ranks.get(@title, $int) | $by_crew[@made.crew]""".split("|"),
    "float": ["@rating"] * 4
    + "(<float> * $small) | root(<int>) | math.log(<int>) | round(<float> / $small, 1)".split("|"),
    "str": ["@title"] * 5
    + """@made.city | <str>.lower() | <str>[:$small] | (<str> + $str) | @tags[0]
    | f"{@title}{$str}" | f"{@title!s:.{$small}}" | $str.join(@tags)
    | min(@tags, key=lambda date: (len(date), date), default=$str)
    | $pattern.sub($tag, <str>)""".split("|"),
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
    | @at - $time ~ $span | any(t ~ $time for t in @shown) | max(@shown) ~ $time
    | @at.date() ~ $day | @day + timedelta(days=$small) ~ $day | (@end or $time) ~ $time
    | @at ~ $naive or @year > $int | @owner ~ $uuid | @owner in $uuids | @color == $color
    | @color is not $color | @color in $colors | @size ~ $pair | @size in $pairs
    | (@year, @title) ~ ($int, $str) | (@at, @year) ~ ($time, $int) | @rating < $infinity
    | $nothing is None or @year < $nothing.value | @year > $int or @year < $nothing.value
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
    | any(n and t.hour > 9 for n, t in enumerate(@shown))""".split("|")


def some(rng, make, most=4):
    return [make() for _ in range(rng.randint(0, most))]


def a_time(rng):
    return START + timedelta(hours=rng.randrange(0, 120, 6), microseconds=rng.choice([0, 0, 1]))


def value(rng, kind, module):
    """An outside value or the value of a field."""

    def of(kind):
        return lambda: value(rng, kind, module)

    zone = rng.choice(
        [UTC, timezone(timedelta(hours=5, minutes=30)), timezone(-timedelta(hours=8))]
    )
    makers = {
        "int": lambda: rng.randrange(1950, 2000, 2),
        "small": lambda: rng.randint(1, 5),
        "float": lambda: rng.randint(0, 40) / 4,
        "str": lambda: rng.choice(WORDS),
        "tag": lambda: rng.choice(TAGS),
        "time": lambda: a_time(rng).astimezone(zone),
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
        "by_crew": lambda: {crew: of("int")() for crew in range(1, 5)},
    }
    if kind in makers:
        return makers[kind]()
    if kind.endswith("_set"):
        return rng.choice([set, frozenset])(some(rng, of(kind[:-4])))
    container = list if kind == "tags" else rng.choice([list, tuple, set])
    return container(some(rng, of(kind[:-1]), 2 if kind == "tags" else 6))


def film(rng, number, module):
    def of(kind):
        return value(rng, kind, module)

    return module.Film(
        _id=f"{number:03}",
        year=of("int"),
        rating=of("float"),
        title=of("str"),
        tags=some(rng, lambda: of("tag"), 3),
        at=a_time(rng),
        end=rng.choice([None, a_time(rng), a_time(rng)]),
        shown=some(rng, lambda: a_time(rng)),
        day=of("day"),
        price=of("price"),
        color=of("color"),
        owner=of("uuid"),
        made=module.Made(of("str"), of("small")),
        labels=set(of("tag_set")),
        size=of("pair"),
        minutes=rng.choice([None, of("int"), of("int")]),
    )


def untidy(rng, record):
    """A film as a dict that may lack a field, or have a value of another type."""
    document = dataclasses.asdict(record)
    if rng.random() < 0.2:
        del document[rng.choice(sorted(document.keys() - {"_id"}))]
    if rng.random() < 0.2:
        document[rng.choice(["year", "rating", "title", "at"])] = rng.choice([None, True, 1970.0])
    return document


class Source:
    """Writes one function that returns a lambda, and says which values it needs."""

    def __init__(self, rng, number, has_model):
        self.rng, self.number, self.has_model = rng, number, has_model
        self.kinds = []
        self.setup = []
        self.defaults = ""

        body = self.condition(rng.choice([0, 0, 1, 1, 2]))
        self.lambda_text = f"lambda f{self.defaults}: {body}"
        made = rng.choice(
            [
                f"return {self.lambda_text}",
                f"return ('ünï', lambda f: not f, {self.lambda_text}, lambda f: f)[2]",
                f"return (lambda f{self.defaults}:  # why\n        {body}\n    )",
                f"def it(f{self.defaults}):\n        'Why.'\n        return {body}\n    return it",
            ]
        )
        self.text = "\n    ".join([f"def make_{number}(given):", *self.setup, made])

    def condition(self, depth):
        if depth == 0:
            return self.expression("test", 0)
        form = self.rng.choice(["{} and {}", "{} or {}", "{} or {}", "not {} and {}"])
        return "(" + form.format(self.condition(depth - 1), self.condition(0)) + ")"

    def expression(self, kind, depth):
        forms = FORMS[kind]
        if kind == "test" and self.has_model and self.rng.random() < 0.3:
            forms = MODEL_FORMS
        form = self.rng.choice(forms[:3] if depth > 2 else forms).strip()

        def part(match):
            if match[1]:
                return self.expression(match[1], depth + 1)
            if match[2]:
                return self.outside(match[2])
            if match[3]:
                names = match[3].split(".")
                return "f" + "".join(f".{n}" if self.has_model else f"['{n}']" for n in names)
            return self.rng.choice(["<", "<=", ">", ">=", "<", ">", "==", "!="])

        text = re.sub(r"<(\w+)>|\$(\w+)|@(made\.\w+|\w+)|~", part, form)
        return f"({text})" if kind == "test" else text

    def outside(self, kind):
        at = len(self.kinds)
        self.kinds.append(kind)
        name, given = f"{kind}_{self.number}_{at}", f"given[{at}]"
        match self.rng.randrange(5):
            case 0:
                self.setup.append(f"global {name}; {name} = {given}")
            case 1:
                self.defaults += f", {name}={given}"
            case 2:
                self.setup.append(f"{name} = SimpleNamespace(a={{'b': {given}}})")
                return f"{name}.a['b']"
            case 3:
                return given
            case _:
                self.setup.append(f"{name} = {given}")
        return name


def selects(function, document):
    try:
        return function(document)
    except Exception:
        return False


def test_random_lambdas_select_what_cpython_selects(tmp_path):
    rng = random.Random(SEED)
    sources = [Source(rng, number, has_model=number % 2) for number in range(COUNT)]
    path = tmp_path / "random_lambdas.py"
    path.write_text("\n\n".join([HEADER, *(source.text for source in sources)]), encoding="utf-8")
    spec = importlib.util.spec_from_file_location(path.stem, path)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)

    records = [film(rng, number, module) for number in range(200)]
    documents = [untidy(rng, record) for record in records]
    db = psdb.memory()
    databases = {}
    for has_model, objects in enumerate([documents, records]):
        model = module.Film if has_model else None
        for index in ([], INDEXES):
            films = db.create(f"films_{has_model}_{len(index)}", index=index, model=model)
            films.insert_many(objects)
            databases.setdefault(has_model, []).append(films)

    wrong, partial, indexed = [], 0, 0
    for source in sources:
        objects = records if source.has_model else documents
        # The second time, the translation is cached and the values are different.
        for targets in (databases[source.has_model], databases[source.has_model][1:]):
            given = [value(rng, kind, module) for kind in source.kinds]
            function = getattr(module, f"make_{source.number}")(given)
            chosen = filter(lambda it, function=function: selects(function, it), objects)
            expected = [it._id if source.has_model else it["_id"] for it in chosen]
            for films in targets:
                try:
                    with warnings.catch_warnings(action="ignore", category=psdb.SkippedWarning):
                        found = list(films.find(function, select="lambda d: d['_id']"))
                except psdb.Error as error:
                    found = error
                if found != expected:
                    wrong.append(f"{source.lambda_text}\n  {given}\n  {found!s:.200}")
        partial += 0 < len(expected) < len(objects)
        indexed += not wrong and "scan of all" not in str(films.explain(function))

    print(f"{COUNT} lambdas: {partial} select some but not all, {indexed} use an index")
    assert not wrong, f"{len(wrong)} wrong answers:\n" + "\n".join(sorted(set(wrong), key=len)[:12])
    assert partial > COUNT * 0.7
    assert indexed > COUNT * 0.1
