"""Dataclasses, TypedDicts and pydantic models: stored, read again, and used in lambdas."""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, NewType, NotRequired, TypedDict
from uuid import UUID

import psdb
import pytest

NOON = datetime(2020, 5, 17, 12, tzinfo=UTC)
Code = NewType("Code", UUID)


class Color(enum.Enum):
    RED = 0
    BLUE = 1


class Right(enum.IntFlag):
    READ = 1
    WRITE = 2


class Point(NamedTuple):
    x: int
    seen: date


@dataclass(frozen=True, slots=True)
class Part:
    name: str
    parts: list[Part] = field(default_factory=list)


@dataclass
class Everything:
    at: datetime
    day: date | None
    opens: time
    code: Code
    price: Annotated[Decimal, "in euros"]
    color: Color
    rights: Right
    part: Part | None
    times: Sequence[datetime]
    labels: frozenset[Color]
    point: Point
    row: tuple[Decimal, ...]
    by_name: dict[str, list[UUID]]
    either: int | date
    state: Literal["new", Color.BLUE]
    anything: Any
    count: int = field(init=False, default=0)


@dataclass
class Show:
    title: str
    start: datetime = NOON
    end: datetime | None = None
    color: Color = Color.RED
    price: Decimal = Decimal(0)
    items: list[str] = field(default_factory=list)
    _id: str | None = None
    _version: int | None = None
    _created_at: datetime | None = None

    @property
    def length(self):
        return self.end - self.start

    def is_long(self):
        return self.length > timedelta(hours=1)


class Ticket(TypedDict):
    at: datetime
    part: Part
    note: NotRequired[str]


@pytest.fixture
def shows(psdb_client):
    shows = psdb_client.create("shows", index=["start", "color"], model=Show)
    shows.insert(Show("long", end=NOON + timedelta(hours=2), price=Decimal("9.99"), _id="a"))
    later = NOON.replace(year=2021)
    shows.insert(Show("short", later, later + timedelta(minutes=5), Color.BLUE, _id="b"))
    return shows


def ids(database, function):
    return "".join(database.find(function, select="lambda d: d['_id']"))


def test_a_dataclass_is_read_as_it_was_stored(psdb_client):
    original = Everything(
        at=NOON,
        day=None,
        opens=time(9, 30),
        code=UUID(int=7),
        price=Decimal("0.1"),
        color=Color.RED,
        rights=Right.READ | Right.WRITE,
        part=Part("car", [Part("wheel")]),
        times=[NOON, datetime(2020, 1, 1)],
        labels=frozenset(Color),
        point=Point(1, date(2020, 1, 1)),
        row=(Decimal(1), Decimal("2.5")),
        by_name={"a": [UUID(int=1)]},
        either=date(2020, 1, 2),
        state=Color.BLUE,
        anything={"a": [1]},
    )
    original.count = 3
    things = psdb_client.create("things", model=Everything)
    read = things.get(things.insert(original))
    assert read == original
    assert (type(read.point), type(read.rights), type(read.labels)) == (Point, Right, frozenset)

    assert things.count(lambda t: t.opens.minute == 30 and t.opens < time(10)) == 1
    assert things.count(lambda t: t.rights & Right.WRITE and t.code.hex.endswith("07")) == 1
    assert things.count(lambda t: Right.WRITE in t.rights and t.point.seen.year == 2020) == 1
    assert things.count(lambda t: any(p.name == "wheel" for p in t.part.parts)) == 1
    assert things.count(lambda t: UUID(int=1) in t.by_name["a"] and Color.RED in t.labels) == 1


def test_a_typed_dict_has_only_its_fields(psdb_client):
    tickets = psdb_client.create("tickets", model=Ticket)
    ticket = Ticket(at=NOON, part=Part("door"))
    assert tickets.get(tickets.insert({**ticket, "other": 1})) == ticket
    assert tickets.count(lambda t: t["at"].year == 2020 and t["part"].name == "door") == 1
    assert tickets.count(lambda t: t.get("note") is None) == 1


def test_the_fields_of_psdb_are_read_and_guard_a_replacement(shows):
    show = shows.get(shows.insert(Show("new")))
    assert (show._version, show._created_at.tzinfo) == (1, UTC)
    assert shows.count(lambda s: s._created_at == show._created_at and s._id == show._id) == 1

    shows.replace(show._id, show)
    with pytest.raises(psdb.VersionConflict):
        shows.replace(show._id, show)


@pytest.mark.parametrize(
    ("document", "message"),
    [
        ({"part": {"name": "a"}}, "the field 'at' is missing"),
        ({"at": "soon"}, "the field 'at' is 'soon', but the model has datetime"),
        ({"at": NOON, "part": {"name": "a", "parts": [{}]}}, "'part.parts.0.name' is missing"),
        ({"at": NOON, "part": {"name": 1}}, "'part.name' is 1, but the model has str"),
    ],
)
def test_a_document_that_does_not_fit_is_named_with_its_field(psdb_client, document, message):
    tickets = psdb_client.create("tickets", model=Ticket)
    psdb_client[tickets.name].insert({"_id": "t1", **document})
    with pytest.raises(psdb.InvalidValue, match=f"document 't1' .* Ticket: .*{message}"):
        tickets.get("t1")


def test_a_class_that_is_no_model_is_refused(psdb_client):
    with pytest.raises(psdb.InvalidValue, match="is not a model"):
        psdb_client.create("points", model=Point)


def test_lambdas_compute_with_the_types_of_the_fields(shows):
    assert ids(shows, lambda s: s.start.year == 2020) == "a"
    assert ids(shows, lambda s: s.end - s.start > timedelta(hours=1)) == "a"
    assert ids(shows, lambda s: s.color is Color.BLUE) == "b"
    assert ids(shows, lambda s: s.color.name == "RED" and s.color.value == 0) == "a"
    assert ids(shows, lambda s: s.color and s.price > Decimal("9.98")) == "a"
    assert ids(shows, lambda s: not s.items) == "ab"
    assert ids(shows, lambda s: isinstance(s.end, datetime)) == "ab"


def test_a_missing_field_has_the_default_of_the_model(shows):
    shows.insert({"_id": "c", "title": "old"})
    assert shows.get("c").color is Color.RED
    assert ids(shows, lambda s: s.color == Color.RED and s.start == NOON and s.end is None) == "c"


def test_a_patch_stores_what_an_insert_would(shows):
    shows.update("a", lambda s: {"end": s.start + timedelta(days=1), "color": Color.BLUE})
    assert ids(shows, lambda s: s.end == NOON + timedelta(days=1) and s.color == Color.BLUE) == "a"


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda s: s.length, "Show has no stored field 'length'"),
        (lambda s: s.is_long(), "cannot call 's.is_long'"),
        (lambda s: s.price * 3 > 1, "Decimal: it would compute with floats"),
        (lambda s: sum([s.price, s.price]), "Decimal: it would compute with floats"),
        (lambda s: s.price == 9.99, "compares Decimal with float"),
        (lambda s: s.price == abs(len(s.title) * 1.1), "compares Decimal with another type"),
        (lambda s: s.items in [("a",)], "compares list with tuple"),
        (lambda s: s.title is Right.READ, "never another value"),
        (lambda s: s.start > "2020", "compares datetime with str"),
        (lambda s: s.color == 1, "compares Color with int"),
        (lambda s: s.color in [0, 1], "compares Color with int"),
        (lambda s: s.color < Color.BLUE, "cannot order values of Color"),
        (lambda s: f"{s.color}", "use its .value or .name"),
        (lambda s: str([s.start]), "convert its items"),
    ],
)
def test_what_would_differ_from_python_is_refused(shows, function, message):
    with pytest.raises(psdb.InvalidQuery, match=message):
        shows.count(function)


def test_pydantic_with_aliases(psdb_client):
    pydantic = pytest.importorskip("pydantic")
    from pydantic.alias_generators import to_camel

    class Studio(pydantic.BaseModel):
        founded_on: date = pydantic.Field(serialization_alias="founded")
        site: pydantic.HttpUrl

    class Film(pydantic.BaseModel, alias_generator=to_camel, strict=True, extra="forbid"):
        id: str | None = pydantic.Field(default=None, alias="_id")
        first_shown: pydantic.AwareDatetime
        studio: Studio
        secret: str = pydantic.Field(default="", exclude=True)

    films = psdb_client.create("films", model=Film)
    studio = Studio(founded_on=date(1935, 5, 31), site="https://example.com/")
    film_id = films.insert(Film(firstShown=NOON, studio=studio, secret="s"))
    assert films.get(film_id) == Film(_id=film_id, firstShown=NOON, studio=studio, secret="s")
    assert list(films.find(select="lambda d: [d.firstShown, d.studio, 'secret' in d]")) == [
        ["2020-05-17T12:00:00.000000Z", {"founded": "1935-05-31", "site": str(studio.site)}, True]
    ]
    assert ids(films, lambda f: f.id == film_id and f.first_shown.month == 5) == film_id
    assert ids(films, lambda f: f.studio.founded_on < date(1936, 1, 1)) == film_id

    psdb_client["films"].insert({"_id": "f2", "studio": studio})
    with pytest.raises(psdb.InvalidValue, match="'f2' .* 'firstShown' is missing"):
        films.get("f2")


@dataclass
class Painted:
    color: Color | None
    size: int = 1


@pytest.mark.parametrize(
    "condition",
    [
        lambda it: it.color,
        lambda it: it.size > 0 and it.color,
        lambda it: it.color or it.size > 1,
        lambda it: not (it.size and it.color),
        lambda it: it.color.value != 1,
    ],
)
def test_a_member_whose_value_is_false_is_true_and_none_has_no_value(psdb_client, condition):
    def holds(thing):
        try:
            return bool(condition(thing))
        except AttributeError:
            return False

    things = [Painted(color) for color in (Color.RED, Color.BLUE, None)]
    stored = psdb_client.create("things", model=Painted)
    stored.insert_many(things)
    assert {it.color for it in stored.find(condition)} == {it.color for it in filter(holds, things)}


def test_a_document_that_could_not_be_read_again_is_not_stored(psdb_client):
    things = psdb_client.create("things", model=Painted)
    id = things.insert(Painted(None))
    wrong = Painted(None, "large")
    for store in (
        things.insert,
        lambda it: things.insert_many([it]),
        lambda it: things.replace(id, it),
    ):
        with pytest.raises(psdb.InvalidValue, match="'size' is 'large'"):
            store(wrong)
    assert things.find().to_list() == [Painted(None)]

    psdb_client["things"].update(id, {"size": "large"})
    with pytest.raises(psdb.InvalidValue, match="the write was applied") as raised:
        things.update(id, {"color": Color.RED}, returning="new")
    assert (raised.value.outcome, raised.value.details["document"]["size"]) == ("unknown", "large")


def test_names_of_python_stand_for_the_aliases_of_pydantic(psdb_client):
    pydantic = pytest.importorskip("pydantic")

    class User(pydantic.BaseModel):
        first_name: str = pydantic.Field(alias="firstName")
        view_count: int = pydantic.Field(0, alias="viewCount")

    users = psdb_client.create("users", model=User, unique=["first_name"])
    bob, ada = users.insert_many([User(firstName="Bob"), User(firstName="Ada")])
    with pytest.raises(psdb.UniqueViolation):
        users.update(bob, {"first_name": "Ada"})
    users.update(ada, lambda user: {"view_count": user.view_count + 1})
    assert users.get_by("first_name", "Ada").view_count == 1
    assert users.find(sort="first_name", select="view_count").to_list() == [1, 0]

    class Nested(pydantic.BaseModel):
        n: int = pydantic.Field(0, validation_alias=pydantic.AliasPath("p", 0))

    with pytest.raises(psdb.InvalidValue, match="validate_by_name"):
        users.with_model(Nested).insert(Nested(p=[4]))


@dataclass
class Cash:
    amount: int


@dataclass
class Card:
    amount: int
    bank: str


@dataclass
class Booking:
    paid: Cash | Card
    seats: int = 2


def test_a_union_is_read_as_the_type_that_loses_no_field(psdb_client):
    bookings = psdb_client.create("bookings", model=Booking)
    for booking in Booking(Card(5, "north")), Booking(Cash(5)):
        assert bookings.get(bookings.insert(booking)) == booking


def test_paths_and_later_steps_have_the_defaults_of_the_model(psdb_client):
    bookings = psdb_client.create("bookings", model=Booking)
    psdb_client["bookings"].insert_many(
        [{"paid": {"amount": 3}}, {"paid": {"amount": 4}, "seats": 1}]
    )
    later = bookings.pipeline().set(n="paid.amount").join("bookings", "_id", name="same")
    sums = {
        "path": psdb.aggregates.sum("seats"),
        "attribute": psdb.aggregates.sum(lambda t: t.seats),
        "added": psdb.aggregates.sum(lambda t: t.seats * t["n"]),
    }
    assert later.group(**sums).to_list() == [{"path": 3, "attribute": 3, "added": 10}]


def test_a_name_that_the_model_lacks_is_refused_in_a_patch(psdb_client):
    bookings = psdb_client.create("bookings", model=Booking)
    booking, changes = bookings.insert(Booking(Cash(1))), {"saets": 1}
    for patch in [changes, lambda t: {**changes}, {"paid": {"amount": 1, "bnak": "north"}}]:
        with pytest.raises(psdb.InvalidValue, match="did you mean '(seats|bank)'"):
            bookings.update(booking, patch)
    with pytest.warns(psdb.FieldWarning, match="no field 'saets'; did you mean 'seats'"):
        bookings.find(sort="saets")


def test_a_result_of_set_is_a_dict_that_its_model_reads(psdb_client):
    pydantic = pytest.importorskip("pydantic")

    class Stop(pydantic.BaseModel):
        zip_code: int | None = pydantic.Field(None, alias="zipCode")

    class Trip(pydantic.BaseModel):
        at: datetime
        seat_count: int = pydantic.Field(alias="seatCount")
        stops: list[Stop] = pydantic.Field(alias="allStops")

    trips, copies = (psdb_client.create(name, model=Trip) for name in ("trips", "copies"))
    trip = trips.insert(Trip(at="2024-03-01T12:00Z", seatCount=1, allStops=[{"zipCode": 7}]))
    doubled = trips.pipeline().set(seat_count=lambda t: t.seat_count * 2)
    read = doubled.select(lambda t: [t.at.hour, t["seat_count"], len(t["at"]), t["at"][:13]])
    assert read.to_list() == [[12, 2, 27, "2024-03-01T12"]]
    assert doubled.select(lambda t: datetime.fromisoformat(t.at).day).to_list() == [1]
    assert doubled.set(seatCount=lambda t: 5).select(lambda t: t["seat_count"]).to_list() == [5]
    moved = doubled.set(stops=lambda t: [{"zip_code": 9}])
    assert moved.select(lambda t: [stop.zip_code for stop in t.stops]).to_list() == [[9]]
    assert moved.set(allStops=lambda t: []).select(lambda t: t["stops"]).to_list() == [[]]
    more = doubled.set(stops=lambda t: [*t.stops, {"zip_code": 9}])
    assert more.select(lambda t: [stop.zip_code for stop in t.stops]).to_list() == [[7, 9]]
    each = trips.pipeline().unnest(lambda t: [3, 4], "seat_count")
    assert each.select(lambda t: t["seatCount"]).to_list() == [3, 4]
    assert each.select(lambda t: [t.seat_count, t.get("seat_count")]).to_list() == [[3, 3], [4, 4]]
    assert each.sort(psdb.descending("seat_count")).select("seat_count").to_list() == [4, 3]
    for row in [*moved, *each]:
        assert {name for name in row if name[0] != "_"} == {"at", "seatCount", "allStops"}
    moved.insert_into("copies")
    assert (copies.get(trip).seat_count, copies.get(trip).stops) == (2, [Stop(zipCode=9)])

    trips.update(trip, {}, unset=["stops.0.zip_code"])
    assert trips.get(trip).stops == [Stop()]


def test_find_selects_a_time_as_it_is_spelled(psdb_client):
    @dataclass
    class Visit:
        at: datetime

    at = "2024-03-01 12:00+01:00"
    visits = psdb_client.create("visits", model=Visit)
    psdb_client["visits"].insert({"at": at})
    assert [*visits.find(select="at"), *visits.find(select=lambda v: v.at)] == [at, at]
    assert list(visits.find(select=["at"])) == list(visits.find(select=lambda v: {"at": v.at}))
    assert list(visits.find(select=lambda v: {"at": v.at, "h": v.at.hour})) == [{"at": at, "h": 12}]


def test_the_items_of_a_typed_dict_are_stored_forms_after_a_step(psdb_client):
    class Visit(TypedDict):
        at: datetime

    visits = psdb_client.create("visits", model=Visit)
    visits.insert({"at": datetime.fromisoformat("2024-03-01T12:30Z")})
    later = visits.pipeline().set(n=lambda v: 1)
    read = later.select(lambda v: [v.get("at", "")[:13], len(v["at"])])
    assert read.to_list() == [["2024-03-01T12", 27]]
