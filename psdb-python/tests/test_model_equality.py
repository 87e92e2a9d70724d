"""Proves that a lambda compares nested objects as Python does, or refuses."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, NotRequired

import psdb
import pytest
from pydantic import BaseModel, Field
from pydantic.alias_generators import to_camel, to_pascal
from typing_extensions import TypedDict

NOON = datetime(2024, 5, 1, 12, tzinfo=UTC)
SPELLINGS = ["2024-05-01T12:00:00.000000Z", "2024-05-01T14:00+02:00", "2024-05-02T12:00Z"]


class Price(TypedDict):
    cents: int
    until: NotRequired[datetime]


class Comment(BaseModel):
    at: datetime
    likes: int = 0
    replies: list[Comment] = []


class Open(BaseModel, extra="allow"):
    at: datetime


class OpenPrices(BaseModel, extra="allow"):
    price: Price


@dataclass(frozen=True)
class Link:
    _id: str | None = None
    clicks: int = field(default=0, compare=False)
    labels: frozenset[int] = frozenset()


class Offer(BaseModel):
    price: Price
    prices: list[Price]
    by_land: dict[str, Price]
    pair: tuple[Price, int]
    comment: Comment
    open: Open
    link: Link


PRICE: Price = {"cents": 1, "until": NOON}
COMMENT = Comment(at=NOON, replies=[Comment(at=NOON)])
OPEN, LINK = Open(at=NOON, more=0), Link("a", 5, frozenset({1, 8}))


@pytest.fixture
def offers(psdb_client):
    raw = psdb_client.create("offers")
    for n, at in enumerate(SPELLINGS * 2):
        price = {"cents": 1, "until": at} | [{}, {"dropped": 1}][n // 3]
        reply = {"at": at} | [{}, {"likes": 0}][n // 3]
        fields = {"price": price, "prices": [price, {"cents": 1}], "by_land": {"no": price}}
        fields |= {"pair": [price, 1], "comment": {"at": at, "replies": [reply]}}
        fields["link"] = {"_id": "ab"[n % 2], "clicks": n, "labels": [8, 1]}
        raw.insert(fields | {"open": {"at": at, "more": n // 3}})
    return raw.with_model(Offer)


@pytest.mark.parametrize(
    "value",
    [
        lambda o: o.price == PRICE,
        lambda o: o.price != {"cents": 1, "until": NOON},
        lambda o: PRICE in o.prices,
        lambda o: o.price in [PRICE],
        lambda o: o.prices.count(PRICE),
        lambda o: o.prices == [PRICE, {"cents": 1}],
        lambda o: o.by_land == {"no": PRICE},
        lambda o: o.pair == (PRICE, 1),
        lambda o: o.comment == COMMENT,
        lambda o: COMMENT.replies[0] in o.comment.replies,
        lambda o: o.open == OPEN,
        lambda o: o.link == LINK,
    ],
)
def test_objects_are_equal_as_they_are_read(offers, value):
    expected = [value(it) for it in offers]
    assert len(set(expected)) == 2
    assert list(offers.find(select=value)) == expected


def test_a_typed_dict_keeps_other_keys_where_its_model_does(psdb_client):
    raw = psdb_client.create("offers")
    raw.insert_many({"price": it} for it in [{"cents": 1}, {"cents": 1, "more": 1}])
    offers = raw.with_model(OpenPrices)
    assert [it.price == {"cents": 1} for it in offers] == [True, False]
    assert list(offers.find(select=lambda o: o.price == {"cents": 1})) == [True, False]


class Mail(BaseModel, alias_generator=to_camel):
    retry_max: int


class Hook(BaseModel, alias_generator=to_camel):
    retry_max: int
    url: str


class Caseless(BaseModel):
    text: str

    def __eq__(self, other):
        return self.text.lower() == other.text.lower()


# As in a class from `python -c`.
Caseless.__eq__.__code__ = Caseless.__eq__.__code__.replace(co_filename="<string>")


class Alerts(BaseModel):
    names: list[Caseless] = []
    by_hour: dict[int, Mail] = {}
    mail: Mail
    targets: list[Hook | Mail]
    links: frozenset[Link] = frozenset()
    anything: Any = None


MAIL = Mail(retryMax=1)


@pytest.mark.parametrize(
    ("key", "advice"),
    [
        (lambda a: len(a.links | {LINK}), "no objects in sets"),
        (lambda a: a.names[0] == a.names[1], "has its own __eq__"),
        (lambda a: a.by_hour.get(9), "keys of a stored dict are texts"),
        (lambda a: a.by_hour == {9: MAIL}, "keys of a stored dict are texts"),
        (lambda a: MAIL in a.targets, "whether a value is a Mail; compare their fields"),
        (lambda a: [a.mail, 1][0].retry_max, "one stores 'retry_max' as 'retryMax'"),
    ],
)
def test_what_would_miss_documents_is_refused(psdb_client, key, advice):
    alerts = psdb_client.create("alerts", model=Alerts)
    with pytest.raises(psdb.InvalidQuery, match=advice):
        alerts.create_index(key, name="key", unique=True)
    assert alerts.indexes() == []


def test_a_field_without_a_type_may_have_the_name_of_an_aliased_one(psdb_client):
    alerts = psdb_client.create("alerts", model=Alerts)
    alerts.insert(Alerts(mail=MAIL, targets=[], anything={"retry_max": 2}))
    assert alerts.count(lambda a: a.anything.retry_max == 2) == 1


@dataclass
class Theme:
    font_size: int = 12


class Phone(BaseModel, alias_generator=to_camel):
    theme: Theme | None = None


class Desktop(BaseModel, alias_generator=to_pascal):
    theme: Theme | None = None


class Screens(BaseModel):
    phone: Phone = Field(default_factory=Phone)
    desktop: Desktop = Field(default_factory=Desktop)


def test_one_class_has_the_aliases_of_each_of_two_models(psdb_client):
    raw = psdb_client.create("screens")
    raw.insert({"phone": {"theme": {"fontSize": 1}}, "desktop": {}})
    raw.insert({"phone": {}, "desktop": {"Theme": {"FontSize": 2}}})
    sizes = raw.with_model(Screens).find(
        select=lambda s: (s.phone.theme or s.desktop.theme).font_size
    )
    assert list(sizes) == [1, 2]
