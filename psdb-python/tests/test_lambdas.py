"""Real lambdas: where their source is found, which values they see, and what is refused."""

import collections
import datetime as dt
import doctest
import functools
import importlib
import math
import operator
import os
import re
import subprocess
import sys
import textwrap
import warnings
import zipfile
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta, timezone
from math import sqrt
from pathlib import Path
from types import FunctionType, SimpleNamespace
from zoneinfo import ZoneInfo

import psdb
import pytest
from dateutil.relativedelta import relativedelta
from psdb._lambdas import translate

NOON = datetime(2020, 5, 17, 12, tzinfo=UTC)
LIMIT = 1980
FILMS = [
    {"_id": "a", "title": "Alien", "year": 1979, "tags": ["space"], "at": NOON},
    {"_id": "b", "title": "Brazil", "year": 1985, "tags": [], "at": NOON + timedelta(days=1)},
    {"_id": "c", "title": "Casablanca", "year": 1942, "tags": ["war"], "at": NOON.replace(2019)},
]
PRELUDE = (
    "import psdb; n = psdb.memory().create('n'); n.insert_many([{'n': 1}, {'n': 2}, {'n': 3}])"
)


@pytest.fixture
def films(psdb_client):
    films = psdb_client.create("films", index=["year", "title", "tags", "at"])
    films.insert_many(FILMS)
    return films


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Writes a module, and imports or reloads it."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def load(source):
        (tmp_path / "edited.py").write_text(source, encoding="utf-8")
        sys.modules.pop("edited", None)
        importlib.invalidate_caches()
        return importlib.import_module("edited")

    yield load
    sys.modules.pop("edited", None)


def ids(films, function):
    return "".join(film["_id"] for film in films.find(function))


def check(films, *functions):
    """Each function selects some of the films, the same as in Python."""
    for function in functions:
        expected = "".join(film["_id"] for film in filter(function, FILMS))
        assert 0 < len(expected) < len(FILMS)
        assert ids(films, function) == expected, translate(function)


def python(*arguments, typed=None, **environment):
    command = [sys.executable, *arguments]
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "timeout": 60}
    return subprocess.run(command, input=typed, env=os.environ | environment, **options).stdout


def helper(value):
    """PSDB cannot translate this, since it has two statements."""
    result = value
    return result


def is_since(year, since=1980):
    return year >= since


def mean(numbers):
    return sum(numbers) / len(list(numbers))


def endless(f):
    return endless(f)


# Values from outside


def test_closures_globals_defaults_attributes_and_items(films):
    since, config, limits = 1970, SimpleNamespace(a=SimpleNamespace(b=1950)), {"x": 1980}
    check(
        films,
        lambda f: since < f["year"] < LIMIT,
        lambda f, wanted=False: bool(f["tags"]) is wanted,
        lambda f, n=1979, *, m=1: f["year"] == n * m,
        lambda f: f["year"] < config.a.b or f["year"] > limits.get("x") + limits["x"] % 2,
        lambda f: f["title"] == " ALIEN".strip().title() or f["year"] in range(since - 30, since),
        lambda f: f"{f['title']!r:>{since // 197}}{since}" == "   'Alien'1970",
    )


def test_a_lambda_calls_functions_of_the_user(films):
    class Era:
        end = 1980

        def has(self, f):
            return f["year"] < self.end

    def titled(letter):
        return lambda f: f["title"].startswith(letter)

    era, tests = Era(), [titled("A"), lambda f: is_since(f["year"], since=1970)]
    check(
        films,
        lambda f: is_since(f["year"]),
        lambda f: era.has(f) and not tests[0](f),
        lambda f: all(test(f) for test in tests),
        lambda f: max([1979, f["year"]], key=is_since) == 1985,
        lambda year: is_since(year["year"]) is is_since(1990),
    )
    before = ids(films, lambda f: era.has(f))
    era.end = 1950
    assert (before, ids(films, lambda f: era.has(f))) == ("ac", "c")


def test_a_replaced_class_of_times_changes_nothing(films, monkeypatch):
    class Frozen(datetime):
        """As that of freezegun."""

    later = Frozen(2020, 5, 17, 13, tzinfo=timezone(timedelta(hours=2)))
    for name, module in [*sys.modules.items()]:
        if name == "datetime" or name.startswith("psdb."):
            if getattr(module, "datetime", None) is datetime:
                monkeypatch.setattr(module, "datetime", Frozen)
    assert ids(films, lambda f: f["at"] > later) == "ab"
    assert ids(films, lambda f: f["at"] == NOON) == "a"


def test_translating_leaves_the_filters_of_warnings_alone(load, monkeypatch):
    module = load("function = lambda f: f['year'] > 1")
    monkeypatch.delattr(warnings, "catch_warnings")
    before = [*warnings.filters]
    assert translate(module.function)[0] == "lambda f: f['year'] > 1"
    assert warnings.filters == before


def test_each_call_sees_the_present_values_in_the_same_text(films):
    texts = set()
    for title, expected in [("Alien", "a"), ("Brazil", "b"), ("' or True or '", ""), (None, "")]:
        function = lambda f: f["title"] == title  # noqa: B023
        assert ids(films, function) == expected
        texts.add(translate(function)[0])
    assert texts == {"lambda f: f['title'] == title"}


def test_one_lambda_takes_values_of_changing_types(films):
    def among(values):
        return ids(films, lambda f: f["at"] in values or f["year"] in values)

    values = [[1979], {NOON.replace(2019)}, (), {1985: object()}, range(1940, 1980), [1979]]
    assert list(map(among, values)) == ["a", "c", "", "b", "ac", "a"]


def test_values_are_read_when_the_query_is_made(films):
    years = [1979]
    found = films.find(lambda f: f["year"] in years)
    years[0] = 1985
    assert [film["_id"] for film in found] == ["a"]


def test_one_lambda_follows_the_types_and_the_places_of_its_variables(films):
    """From its second call on, a lambda with plain variables is not translated again."""

    def after(year):
        return lambda f: year is not None and f["year"] > year

    def longer(limit):
        return lambda f: len(f["_id"]) + f["year"] > limit

    documents = list(films)
    for value in [1950, 1980, 1979.5, math.inf, True, 1980, -math.inf, 2**63, 1979.5, 0]:
        for function in (after(value), longer(value)):
            expected = [it["_id"] for it in documents if function(it)]
            assert [it["_id"] for it in films.find(function)] == expected, value
    with pytest.raises(psdb.InvalidValue, match="'limit'.*64 bits"):
        films.find_one(longer(2**70))

    names = {**globals(), "limit": 1}
    moved = FunctionType((lambda f: len(f) > limit).__code__, names)  # noqa: F821
    for _ in range(2):
        assert translate(moved) == ("lambda f: len(f) > limit", {"limit": 1})
    names.update(len=abs, limit="a")
    assert translate(moved) == ("lambda f: abs(f) > limit", {"limit": "a"})
    del names["limit"]
    with pytest.raises(psdb.InvalidQuery, match="NameError"):
        translate(moved)


def test_threads_do_not_see_each_others_values():
    def values(n):
        return translate(lambda f: f["n"] == n)[1]

    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(values, range(2000))) == [{"n": n} for n in range(2000)]


def test_lambdas_of_one_request_may_use_one_name_for_different_values(films):
    def times(n):
        return lambda f: f["year"] * n

    n = 1950
    found = films.find(
        lambda f: f["year"] > n, sort=times(-1), select="lambda f: f.year + n", parameters={"n": 1}
    )
    assert list(found) == [1986, 1980]
    assert translate(times(2), taken={"n", "n_2"}) == ("lambda f: f['year'] * n_3", {"n_3": 2})


def test_methods_and_private_names(films):
    class Search:
        def __init__(self, limit):
            self.__limit = limit

        def matches(self, film):
            """A docstring is no statement."""
            return film["year"] > self.__limit

        def function(self):
            return lambda f: f["year"] < self.__limit

        @classmethod
        def is_new(cls, film: dict, since: int = 1980) -> bool:
            return film["year"] > since

    check(films, Search(1950).matches, Search(1980).matches, Search(1950).function(), Search.is_new)


def test_names_that_hide_those_of_python_and_psdb(films):
    now, max, re, set = 1979, 1980, "Alien", {"war"}
    check(
        films,
        lambda f: f["year"] == now,
        lambda f: f["year"] < max and f["title"] != re,
        lambda f: {*f["tags"]} & set,
        lambda datetime: datetime["at"] > NOON,
        lambda f: any(date > NOON for date in [f["at"]] for timezone in [1]),
        lambda f: [now for now in f["tags"] if now == "war"] or f["year"] == now,
    )


def test_a_builtin_that_is_hidden_later(films, load):
    module = load("f = lambda f: abs(f['year'] / 10) == 198")
    assert ids(films, module.f) == ""
    module.abs = round
    assert ids(films, module.f) == "ab"
    module.abs = helper
    with pytest.raises(psdb.InvalidQuery, match="cannot call 'abs'"):
        ids(films, module.f)


def test_modules_and_patterns_under_any_name(films):
    pattern, size, kinds = re.compile("^[ab]", re.I), len, (list, dict)
    check(
        films,
        lambda f: sqrt(f["year"]) > 44.5 and f["year"] < math.inf,
        lambda f: f["at"] >= dt.datetime(2020, 1, 1, tzinfo=dt.UTC),
        lambda f: pattern.search(f["title"]),
        lambda f: re.match(pattern, f["title"]),
        lambda f: pattern.sub(lambda m: m[0] * 2, f["title"], count=1) == "AAlien",
        lambda f: re.search(re.escape("L"), f["title"][-1], flags=re.I | re.M),
        lambda f: size(f["tags"]) and isinstance(f["tags"], kinds),
        lambda f: isinstance(f["tags"] or None, list | str),
        lambda f: "WAR" in map(str.upper, f["tags"]),
    )


def test_collections(films):
    wanted, names, pairs = {"war", "noir"}, {1979: "Alien", 1985: "Ran"}, {(1942, "c")}
    check(
        films,
        lambda f: f["year"] in {1979, LIMIT},
        lambda f: wanted.intersection(f["tags"]),
        lambda f: any(tag in f["tags"] for tag in wanted),
        lambda f: names.get(f["year"]) == f["title"],
        lambda f: f["title"] in names.values(),
        lambda f: any(f["year"] == year for year, _ in zip(names, "x", strict=False)),
        lambda f: (f["year"], f["_id"]) in pairs,
        lambda f: f["title"].partition("z") in [("Bra", "z", "il")],
        lambda f: re.findall("(.)(s)", f["title"]) == [("a", "s")],
        lambda f: any(it in [("a", "s")] for it in re.findall("(.)(s)", f["title"])),
        lambda f: f["title"].startswith(tuple(names.values())),
        lambda f: sorted([f["year"], *names], key=lambda year: abs(year - LIMIT))[1] == 1979,
    )


def test_short_circuits(films):
    def below(limit):
        return ids(films, lambda f: limit is None or f["year"] < limit.value)

    assert [below(None), below(SimpleNamespace(value=1950)), below(None)] == ["abc", "c", "abc"]

    nothing, user = None, SimpleNamespace(year=1985)
    assert ids(films, lambda f: f["year"] > 0 or f["year"] < nothing.value) == "abc"
    assert ids(films, lambda f: f["year"] == (nothing.year if nothing else user.year)) == "b"
    assert ids(films, lambda f: user and f["year"] == user.year) == "b"
    with pytest.raises(psdb.LambdaRaised, match="'b' .*nothing.value raised AttributeError"):
        ids(films, lambda f: f["tags"] or f["year"] < nothing.value)
    with pytest.raises(psdb.InvalidQuery, match="nothing.value raised AttributeError"):
        ids(films, lambda f: f["year"] < nothing.value)


# Times


def test_named_zones_and_months(films):
    paris, quarter = ZoneInfo("Europe/Paris"), relativedelta(months=3, days=1)
    check(
        films,
        lambda f: f["at"].astimezone(paris).day == NOON.astimezone(paris).day,
        lambda f: f["at"].astimezone(ZoneInfo("Asia/Tokyo")).date() > NOON.date(),
        lambda f: f["at"] + quarter > NOON + relativedelta(months=3, days=1),
        lambda f: (f["at"] - relativedelta(months=f["year"] % 12)).month > 6,
    )
    with pytest.raises(psdb.InvalidQuery, match="only years, months and whole days"):
        films.count(lambda f: f["at"] + relativedelta(day=31) > NOON)
    with pytest.raises(psdb.InvalidQuery, match="rules of time zones change"):
        films.create_index(lambda f: f["at"].astimezone(paris).hour)


def test_times(films):
    paris = NOON.astimezone(ZoneInfo("Europe/Paris"))
    east = NOON.astimezone(timezone(timedelta(hours=13)))
    check(
        films,
        lambda f: f["at"] == paris,
        lambda f: f["at"] > east,
        lambda f: f["at"] - paris >= timedelta(0),
        lambda f: f["at"].date() == date(2020, 5, 17),
        lambda f: (east + timedelta(days=f["year"] - 1979)).day == 18,
    )
    assert ids(films, lambda f: datetime.fromisoformat(f["at"]) >= paris) == "ab"
    assert ids(films, lambda f: dt.datetime.fromisoformat(f["at"]).year == 2019) == "c"


def test_the_present_time_is_that_of_python(films):
    films.insert({"_id": "d", "at": datetime.now(UTC)})
    day = timedelta(days=1)
    assert ids(films, lambda f: datetime.now(UTC) - day < f["at"] <= datetime.now(UTC)) == "d"


@pytest.mark.parametrize("other", [datetime(2020, 1, 1), date(2020, 1, 1)])
def test_an_aware_time_has_no_order_with_a_naive_one(films, other):
    with pytest.raises(psdb.LambdaRaised):
        ids(films, lambda f: f["at"] > other)


def test_the_times_of_psdb_are_compared_exactly(films):
    created = datetime.fromisoformat(films.get("a")["_created_at"])
    for at in (created - timedelta.resolution, created, created + timedelta.resolution):
        compared = lambda f, at=at: [
            f["_created_at"] < at,
            f._created_at == at,
            f._created_at in [at],
        ]
        found = films.find(lambda f: f["_id"] == "a", select=compared)
        assert list(found) == [[created < at, created == at, created == at]]


def test_a_patch_that_ignores_its_document(films):
    films.update("a", lambda f: {"at": NOON.replace(2000), "tags": {"b", "a"}})
    assert [films.get("a")[name] for name in ("at", "tags")] == [
        "2000-05-17T12:00:00.000000Z",
        ["a", "b"],
    ]


def test_a_patch_stores_values_by_the_rule(films):
    stamp, day = NOON.astimezone(timezone(timedelta(hours=2))), date(2020, 1, 31)
    films.update("b", lambda f: {"year": f["year"] + 1, "seen": [stamp], "day": day})
    films.update(
        "b",
        lambda f: {
            "at": f["at"] + timedelta(hours=1),
            "day": f["day"] + timedelta(days=1),
            "naive": [datetime(f["year"], 1, n) for n in (1,)],
            "either": stamp if f["year"] else None,
            "tags": {*f["tags"], "z", "y"},
        },
    )
    assert {k: v for k, v in films.get("b").items() if k[0] != "_"} == {
        "title": "Brazil",
        "year": 1986,
        "tags": ["y", "z"],
        "at": "2020-05-18T13:00:00.000000Z",
        "seen": ["2020-05-17T12:00:00.000000Z"],
        "day": "2020-02-01",
        "naive": ["1986-01-01T00:00:00.000000"],
        "either": "2020-05-17T12:00:00.000000Z",
    }


# Indexes


def test_indexes_serve_real_lambdas(films):
    films.insert_many(
        {"title": str(n), "year": n, "tags": [n], "items": [], "at": NOON.replace(1000 + n)}
        for n in range(900)
    )
    films.create_index(lambda f: [i.get("sku") for i in f["items"]], name="skus")
    since, years, tag, nothing = 1970, {1979, 1985}, "war", None
    for index, function in [
        ("year", lambda f: f["year"] > since),
        ("year", lambda f: since < f.year <= since + 10),
        ("year", lambda f: f["year"] in years),
        ("year", lambda f: f["year"] in {since, LIMIT}),
        ("year", lambda f: f["year"] in years or f["title"] == tag),
        ("year", lambda f: (not nothing or f.title == tag) and (not since or f.year == since)),
        ("tags", lambda f: tag in f["tags"]),
        ("title", lambda f: f["title"].startswith(tag.title())),
        ("at", lambda f: f["at"] > NOON),
        ("at", lambda f: f["at"] in [NOON]),
        ("at", lambda f: f["at"] > datetime.now(UTC) - timedelta(days=1)),
        ("year", lambda f: is_since(f["year"], since)),
        ("tags", lambda f: any(t in f["tags"] for t in years)),
        ("tags", lambda f: all(t in f["tags"] for t in [tag, since])),
        ("skus", lambda f: any(i["sku"] == tag for i in f["items"])),
    ]:
        assert f"index {index} where" in str(films.explain(function)), translate(function)

    films.create_index(lambda f: datetime.fromisoformat(f["at"]), name="time")
    assert "index time where" in str(films.explain(lambda f: f["at"] > NOON))


def test_an_index_with_a_time_is_known_by_its_text(films):
    options = {"name": "new", "unique": True}
    first = films.create_index("title", only_if=lambda f: f["at"] > NOON, **options)
    assert films.create_index("title", only_if=lambda f: f["at"] > NOON, **options) == first
    latest = films.create_index(lambda f: max(f["at"], NOON))
    assert latest["fields"] == ["lambda f: max(f['at'], '2020-05-17T12:00:00.000000Z')"]
    with pytest.raises(psdb.AlreadyExists):
        films.create_index("title", only_if=lambda f: f["at"] < NOON, **options)


def test_an_index_into_an_array_has_a_warning(films):
    films.insert({"items": [{"sku": 1}]})
    with pytest.warns(UserWarning, match=r'lambda d: \[i.get\("sku"\) for i in d\["items"\]\]'):
        films.create_index("items.sku")


def test_a_rule_or_an_index_cannot_keep_the_present_time(films):
    with pytest.raises(psdb.InvalidQuery, match="cannot call 'datetime.now'"):
        films.set_rule("past", lambda f: f["at"] < datetime.now(UTC))
    with pytest.raises(psdb.InvalidQuery, match="cannot call 'date.today'"):
        films.create_index(lambda f: date.today().year - f["year"])


# Refusals

PARIS = ZoneInfo("Europe/Paris")
SUMMER = NOON.astimezone(PARIS)
YEARS = [1979]
ONCE = iter(YEARS)
COUNTS = collections.Counter("a")
OBJECT = SimpleNamespace(helper=helper)


class AnyCase(dict):
    def __contains__(self, key):
        return super().__contains__(key.lower())


TITLES = AnyCase(alien=1)


async def coroutine(f):
    return f


def statements(f):
    year = f["year"]
    return year


@functools.wraps(helper)
def wrapper(*arguments):
    return helper(*arguments)


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda f: helper(f["year"]), r"cannot call 'helper'.*test_lambdas.py, line \d+"),
        (lambda f: f["year"] > helper(1), "cannot call 'helper'"),
        (lambda f: endless(f), "calls itself"),
        (lambda f: mean(len(t) for t in f["tags"]), "an iterator only once"),
        (lambda f: mean(f["sizes"] or (len(t) for t in f["tags"])), "an iterator only once"),
        (lambda f: mean(f.get("sizes", map(len, f["tags"]))), "an iterator only once"),
        (lambda f: OBJECT.helper(f), "cannot call 'OBJECT.helper'"),
        (lambda f: os.path.exists(f["title"]), "cannot call 'os.path.exists'"),
        (lambda f: sorted(f["tags"], key=helper), "cannot call 'helper'"),
        (lambda f: f["year"] in map(helper, YEARS), "cannot call 'helper'"),
        (lambda f: f["year"] == YEARS.pop(), "cannot call 'YEARS.pop'"),
        (lambda f: f["year"] in ONCE, "ONCE is of the type list_iterator"),
        (lambda f: f["year"] in list(ONCE), "'ONCE' is an iterator"),
        (lambda f: f["year"] == OBJECT, "OBJECT is of the type SimpleNamespace"),
        (lambda f: f["year"] > misspelt, "NameError: name 'misspelt'"),  # noqa: F821
        (lambda f: f["year"] and 1979 in ONCE, "'ONCE' is an iterator"),
        (lambda f: f["title"] in TITLES, "TITLES is of the type AnyCase"),
        (coroutine, "must not be async"),
        (lambda f: COUNTS[f["_id"]], "default of this dict"),
        (lambda f: f["tags"] == {"war"}, r"write set\(...\)"),
        (lambda f: isinstance(f["at"], datetime), "a stored time is a str"),
        (lambda f: datetime.fromtimestamp(f["year"]), "local time zone"),
        (lambda f: f["at"].astimezone(), "local time zone"),
        (lambda f: SUMMER + timedelta(days=f["year"]), "does not know the time zone"),
        (lambda f: (year := f["year"]) > year, "cannot have :="),
        (lambda f, g: f, "must take one argument"),
        (lambda: 1, "must take one argument"),
        (wrapper, r"\*args"),
        (statements, "'statements' must consist of one return"),
        (len, "'len' cannot be used as a lambda"),
        (functools.partial(helper), "partial cannot be used as a lambda"),
    ],
)
def test_a_refusal_names_its_cause(films, function, message):
    with pytest.raises(psdb.InvalidQuery, match=message):
        films.count(function)
    assert YEARS == [1979]


def test_a_text_with_its_own_comparison_is_not_compared_as_a_plain_one(films):
    class Plain(str):
        pass

    class Folded(str):
        __hash__ = str.__hash__

        def __eq__(self, other):
            return self.lower() == other.lower()

    def equal(title):
        return films.count(lambda f: f["title"] == title)

    def among(title):
        titles = [title]
        return films.count(lambda f: f["title"] in titles)

    for count in (equal, among):
        # The translation of the first call must not serve the second.
        assert count(Plain("Alien")) == 1
        with pytest.raises(psdb.InvalidQuery, match="Folded has its own comparison"):
            count(Folded("ALIEN"))
    start = Folded("Alie")
    assert films.count(lambda f: f["title"].startswith(start)) == 1


def test_a_value_with_a_cycle_is_refused(films):
    cycle = []
    cycle.append(cycle)
    with pytest.raises(psdb.InvalidQuery, match="cycle"):
        films.count(lambda f: f["tags"] == cycle)


# Where the source is


def test_itemgetter(films):
    found = films.find(sort=operator.itemgetter("year"), select=operator.itemgetter("_id", "year"))
    assert list(found) == [["c", 1942], ["a", 1979], ["b", 1985]]


LAYOUTS = """\
import math
def keep(*_): return lambda function: function
ü = "äöü€😀"; a, b = lambda f: f["year"] == 1979, lambda f: f["year"] == 1985
nested = (lambda year: lambda f: f["year"] == year)(1942)
lines = (lambda f:  # lambda f: False
    math.floor(f["year"]) > 1950
    # ) and "
    and f["title"] != '''
    Alien''' and f["tags"])
@keep(lambda f: 0)
@keep()
def decorated(f: "dict") -> bool:
    return f["year"] < 1980
class Holder:
    inside = staticmethod(lambda f: not f["tags"])
one, true = lambda f: f["year"] * 1 is True, lambda f: str(f["year"] * 1.0) == "1979.0"
functions = [a, b, nested, lines, decorated, Holder.inside, true]
"""


def test_layouts(films, load):
    check(films, *load(LAYOUTS).functions)


@pytest.mark.parametrize("options", [["-X", "no_debug_ranges"], ["-OO"]])
def test_options_of_the_interpreter_and_a_zip_file(tmp_path, options):
    with zipfile.ZipFile(tmp_path / "app.zip", "w") as archive:
        main = f"""
            {PRELUDE}
            def big(d):
                "Why."
                return d["n"] > 1
            print([n.count(it) for it in (lambda d: d["n"] > 0, lambda d: d["n"] > 2, big)])
        """
        archive.writestr("__main__.py", textwrap.dedent(main))
    assert python(*options, str(tmp_path / "app.zip")) == "[3, 1, 2]\n"


@pytest.mark.parametrize("edit", ["f['year'] < 1980", "f['year'] > 1981", "f['yeah'] > 1980", "("])
def test_a_file_that_was_edited_after_its_import_is_not_translated(films, load, tmp_path, edit):
    module = load("f = lambda f: f['year'] > 1980")
    (tmp_path / "edited.py").write_text(f"f = lambda f: {edit}")
    with pytest.raises(psdb.InvalidQuery, match="not the code that runs"):
        films.count(module.f)


def test_a_lambda_that_only_moved_and_a_module_that_was_reloaded(films, load, tmp_path):
    module = load("f = lambda f: f['year'] > 1980")
    (tmp_path / "edited.py").write_text(
        "g = lambda f: f['year'] < 1980\nf = lambda f: f['year'] > 1980"
    )
    assert ids(films, module.f) == "b"
    assert ids(films, load("f = lambda f: f['year'] < 1950").f) == "c"


def test_without_source_the_error_shows_the_form_with_a_string(films):
    form = """films.find('lambda f: f["year"] > since', parameters={"since": 1970})"""
    with pytest.raises(psdb.InvalidQuery, match=re.escape(form)):
        films.count(eval("lambda f: f['year'] > 1970"))

    output = python("-c", f"{PRELUDE}; print(n.count(lambda d: d['n'] > 1))")
    assert output == "2\n" if sys.version_info >= (3, 13) else form in output


@pytest.mark.skipif(sys.version_info < (3, 13), reason="the REPL keeps no source")
def test_the_repl():
    typed = (
        f"{PRELUDE}\nf = lambda d: d['n'] > 1\ng = lambda d: d['n'] > 2\nn.count(f), n.count(g)\n"
    )
    assert "(2, 1)" in python("-i", typed=typed)


def test_doctest(films):
    text = """
        >>> import math; old = lambda f: math.floor(f["year"]) < 1950
        >>> films.count(old), films.count(lambda f: math.floor(f["year"]) > 1950)
        (1, 2)
    """
    test = doctest.DocTestParser().get_doctest(text, {"films": films}, "example", None, 0)
    assert tuple(doctest.DocTestRunner().run(test)) == (0, 2)


def test_a_notebook(tmp_path):
    pytest.importorskip("IPython")
    cells = [
        PRELUDE,
        "import math, asyncio\n%time x = 1\nawait asyncio.sleep(0)\nf = lambda d: math.ceil(d.n)>x",
        "print('counts', n.count(f), n.count(lambda d: d['n'] > 2))",
        "%time print('timed', n.count(lambda d: d['n'] > 0))",
        "%%time\ny = 2\nprint('cell', n.count(lambda d: d['n'] > y))",
        "%timeit -n 1 -r1 print('often', n.count(lambda d: d['n'] != 1))",
    ]
    code = f"""
        from IPython import InteractiveShell
        for cell in {cells!r}:
            InteractiveShell.instance().run_cell(cell, store_history=True)
    """
    output = python("-c", textwrap.dedent(code), IPYTHONDIR=str(tmp_path))
    for line in ("counts 2 1", "timed 3", "cell 1", "often 2"):
        assert line in output.splitlines()


def test_the_examples_of_the_manual():
    manual = Path(__file__).parents[2] / "docs" / "python-lambdas.md"
    text = "\n".join(re.findall(r"(?s)```pycon\n(.*?)```", manual.read_text(encoding="utf-8")))
    test = doctest.DocTestParser().get_doctest(text, {"__name__": __name__}, "manual", None, 0)
    failed, attempted = doctest.DocTestRunner(optionflags=doctest.ELLIPSIS).run(test)
    assert failed == 0 and attempted > 10


def test_a_time_among_other_values_is_found_in_any_spelling(psdb_client):
    events = psdb_client.create("events")
    events.insert({"at": "2020-05-17 14:00+02:00", "pair": ["20200517T1200Z", 1]})
    mixed, pair, rates = [NOON, "never"], [NOON, 1], {(NOON, 1): 2, ("any",): 3}
    assert events.count(lambda e: e["at"] in mixed and e["pair"] == pair) == 1
    assert events.count(lambda e: rates.get((e["at"], 1)) == 2 and mixed.count(e["at"])) == 1
    spelled = [NOON + timedelta(days=1), "2020-05-17 14:00+02:00"]
    assert events.count(lambda e: e["at"] in spelled) == 1
