"""Proves that a model reads what pydantic reads, and that no write through it loses a field."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import uuid
from collections import OrderedDict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta
from typing import Annotated, Any, Generic, NotRequired, TypedDict, TypeVar

import psdb
import psdb.aio
import pydantic
import pytest
import typing_extensions
from psdb import search
from pydantic import AliasChoices, AliasPath, BaseModel, Field, field_validator, model_validator
from pydantic.alias_generators import to_camel, to_pascal


class TextFirst(BaseModel):
    text: str = Field("", validation_alias=AliasChoices("text", "body"))
    views: int = 0


class BodyFirst(BaseModel):
    text: str = Field("", validation_alias=AliasChoices("body", "text"))
    views: int = 0


class OnlyBody(BaseModel):
    text: str = Field("", validation_alias="body")
    views: int = 0


class Upgraded(BaseModel):
    text: str = ""
    views: int = 0

    @model_validator(mode="before")
    @classmethod
    def upgrade(cls, stored):
        if "body" in stored:
            stored["text"] = stored.pop("body")
        return stored


class Wrapped(BaseModel):
    text: str
    views: int = 0

    @model_validator(mode="wrap")
    @classmethod
    def upgrade(cls, stored, handler):
        return handler({"text": stored.get("body"), **stored})


@pydantic.dataclasses.dataclass
class Record:
    text: str = Field("", validation_alias=AliasChoices("text", "body"))
    views: int = 0


@dataclass
class Plain:
    text: str
    views: int = 0
    tags: list[str] = field(default_factory=list)


class Simple(BaseModel):
    text: str
    views: int = 0


class Typed(TypedDict):
    text: str
    views: NotRequired[int]


class Span(BaseModel):
    start: int = Field(ge=0)
    end: int

    @model_validator(mode="after")
    def is_ordered(self):
        assert self.start <= self.end, "it ends too early"
        return self


RENAMING = [TextFirst, BodyFirst, OnlyBody, Upgraded, Wrapped, Record]


@pytest.fixture
def raw(psdb_client):
    return psdb_client.create("notes")


def body(raw, id="a"):
    return {name: it for name, it in raw.get(id).items() if name[0] != "_"}


@pytest.mark.parametrize("model", RENAMING)
def test_a_renamed_field_is_read_and_moves_with_a_replacement(raw, model):
    raw.insert({"_id": "a", "body": "old", "iban": "XX00"})
    notes = raw.with_model(model)
    note = notes.get("a")
    assert note == pydantic.TypeAdapter(model).validate_python(raw.get("a")) and note.text == "old"
    note.text = "new"
    assert notes.replace("a", note, returning="new") == note
    assert body(raw) == {"text": "new", "views": 0, "iban": "XX00"}


def test_validators_get_the_document_as_it_is_stored(raw):
    class Home(BaseModel):
        city: str

    class Person(BaseModel, extra="forbid"):
        key: str
        born: date
        home: Home
        code: str

        @model_validator(mode="before")
        @classmethod
        def flatten(cls, stored):
            kept = {name: it for name, it in stored.items() if name[0] != "_"}
            return {**kept, "key": stored["_id"], "code": stored["home"].pop("zip")}

        @field_validator("born", mode="before")
        @classmethod
        def year_only(cls, text):
            return f"{text[:4]}-01-01"

    raw.insert({"_id": "a", "born": date(1990, 5, 6), "home": {"city": "Oslo", "zip": "01"}})
    read = raw.with_model(Person).get("a")
    assert read == Person.model_validate(raw.get("a"))
    assert (read.key, read.born, read.code) == ("a", date(1990, 1, 1), "01")


@pytest.mark.parametrize("model", [Plain, Simple, Typed, TextFirst, Upgraded])
def test_every_replacement_keeps_the_fields_that_the_model_lacks(psdb_client, raw, model):
    others = {"iban": "XX00", "a.b": {"c": 1}}
    raw.insert({"_id": "a", "text": "0", "views": 7, **others})
    notes = raw.with_model(model)

    def in_transaction(text):
        psdb_client.run_transaction(lambda tx: notes.within(tx).replace("a", model(text=text)))

    def twice_with_a_key(text):
        notes.with_key("k").replace("a", model(text=text))
        version = raw.get("a")["_version"]
        notes.with_key("k", retry=True).replace("a", model(text=text))
        assert raw.get("a")["_version"] == version

    writes = [
        lambda text: notes.replace("a", model(text=text)),
        lambda text: notes.replace("a", model(text=text), upsert=True),
        lambda text: notes.stale_ok(60).replace("a", {"text": text}),
        lambda text: notes.replace("a", lambda n: {"text": text}),
        lambda text: notes.replace("a", "lambda n: {'text': t} # all", parameters={"t": text}),
        in_transaction,
        twice_with_a_key,
    ]
    for number, write in enumerate(writes):
        raw.update("a", {"views": 7})
        write(str(number))
        found = body(raw)
        assert not found.pop("views", 0) and not found.pop("tags", [])
        assert found == {"text": str(number), **others}

    with pytest.raises(psdb.NotFound):
        notes.replace("b", model(text="b"))
    notes.replace("b", model(text="b"), upsert=True)
    notes.replace("c", lambda n: {"text": "c"}, upsert=True)
    assert (raw.get("b")["text"], raw.get("c")["text"]) == ("b", "c")
    with pytest.raises(psdb.VersionConflict):
        notes.replace("b", model(text="x"), if_version=9)
    with pytest.raises(psdb.VersionConflict):
        notes.replace("b", model(text="x"), if_created_at=datetime(2020, 1, 1, tzinfo=UTC))


def test_a_field_that_is_added_during_a_replacement_stays(raw):
    meanwhile = []

    class Interrupted(Upgraded):
        @model_validator(mode="after")
        def interrupt(self):
            while meanwhile:
                raw.update("a", meanwhile.pop())
            return self

    raw.insert({"_id": "a", "text": "old"})
    note = Interrupted(text="new")
    meanwhile.append({"iban": "XX00", "body": "of an old program"})
    raw.with_model(Interrupted).replace("a", note)
    assert body(raw) == {"text": "new", "views": 0, "iban": "XX00"}


def test_asyncio_has_the_same_writes():
    async def check():
        async with await psdb.aio.memory() as client:
            raw = await client.create("notes")
            notes = raw.with_model(Upgraded)
            await raw.insert({"_id": "a", "body": "old", "iban": "XX00"})
            await notes.replace("a", await notes.get("a"))
            with pytest.raises(psdb.InvalidValue, match="views"):
                await notes.update_many(lambda n: True, lambda n: {"views": n.text})
            with pytest.raises(psdb.VersionConflict):
                await notes.replace("a", Upgraded(), if_version=1)
            return await raw.find_one()

    found = asyncio.run(check())
    assert (found["text"], found["iban"], found["views"]) == ("old", "XX00", 0)
    assert "body" not in found


def test_only_what_was_read_as_a_whole_is_removed(raw):
    class Inner(BaseModel, validate_by_name=True):
        text: str = Field(validation_alias=AliasChoices("text", AliasPath("meta", "body")))

    class Random(BaseModel):
        text: str
        token: str

        @model_validator(mode="before")
        @classmethod
        def fill(cls, stored):
            return {"token": uuid.uuid4().hex, "text": stored["meta"]["body"], **stored}

    meta = {"body": "old", "author": "Ada"}
    for id, model in (("a", Inner), ("b", Random)):
        raw.insert({"_id": id, "meta": meta, "iban": "XX00"})
        notes = raw.with_model(model)
        assert notes.get(id).text == "old"
        notes.replace(id, notes.get(id))
        assert (raw.get(id)["meta"], raw.get(id)["iban"]) == (meta, "XX00")

    raw.insert({"_id": "c", "text": "new", "body": "not read"})
    raw.with_model(TextFirst).replace("c", TextFirst(text="newer"))
    assert body(raw, "c") == {"text": "newer", "views": 0, "body": "not read"}


def test_extra_fields_are_replaced_or_forbidden_as_the_model_says(raw):
    class Open(BaseModel, extra="allow"):
        text: str

    class Closed(BaseModel, extra="forbid"):
        text: str
        schema_url: str = Field("", alias="$schema")

    raw.insert({"_id": "a", "text": "old", "one": 1, "two": 2})
    note = raw.with_model(Open).get("a")
    assert note == Open(text="old", one=1, two=2)
    del note.one
    raw.with_model(Open).replace("a", note)
    with pytest.raises(psdb.InvalidValue, match=r"fields \['two'\].* unset"):
        raw.with_model(Closed).replace("a", Closed(text="new"))
    assert body(raw) == {"text": "old", "two": 2}

    raw.with_model(Closed).update("a", unset=["two"])
    raw.with_model(Closed).replace("a", Closed(text="new"))
    assert body(raw) == {"text": "new", "$schema": ""}


@pytest.mark.parametrize("extra", ["ignore", "allow", "forbid"])
@pytest.mark.parametrize(
    "update", [{"$set": {"n": 2}}, {"$sett": {"n": 2}}, {"name": "Ada", "$inc": {"n": 1}}]
)
def test_a_replacement_through_a_model_has_no_operators(raw, extra, update):
    class User(BaseModel, extra=extra):
        name: str = "anon"
        n: int = 0

    raw.insert({"_id": "a", "name": "Ada", "n": 41})
    with pytest.raises(psdb.InvalidValue, match="a replacement has no operators; use update"):
        raw.with_model(User).replace("a", update)
    assert body(raw) == {"name": "Ada", "n": 41}


def test_a_replacement_that_would_be_read_as_another_object_is_refused(raw):
    class Doubled(BaseModel):
        n: Annotated[int, pydantic.AfterValidator(lambda n: n * 2)]

    class Cat(BaseModel):
        name: str

    class Dog(BaseModel):
        name: str

    home = pydantic.create_model("Home", pets=list[Cat | Dog], notes=(dict[str, Any], {}))
    raw.insert({"_id": "a", "n": 1})
    with pytest.raises(psdb.InvalidValue, match="'n' would be read as another value"):
        raw.with_model(Doubled).replace("a", Doubled(n=1))
    with pytest.raises(psdb.InvalidValue, match="'pets.0' would be read"):
        raw.with_model(home).replace("a", home(pets=[Dog(name="Rex")]))
    assert body(raw) == {"n": 1}
    raw.with_model(home).replace("a", home(pets=[], notes={"at": (date(2020, 1, 2),)}))
    assert body(raw) == {"n": 1, "pets": [], "notes": {"at": ["2020-01-02"]}}


@pytest.mark.parametrize("model", [Plain, Simple, Upgraded, Record])
@pytest.mark.parametrize(
    ("patch", "message"),
    [
        ({"veiws": 1}, "no field 'veiws'; did you mean 'views'"),
        ({"views": "many"}, "'views'"),
        ({"text": None}, "'text'"),
        (lambda n: {"veiws": n.views}, "no field 'veiws'"),
        (lambda n: {n.text: 1}, "no field 'old'"),
        (lambda n: {"views": "many"}, "'views'"),
        (lambda n: {"views": n.views / 2}, "'views'"),
        (lambda n: {"views": n.views + 1, "text": n.views}, "'text'"),
        ("lambda n: {'views': [n['views']]}", "'views'"),
        ("lambda n: {**n, 'veiws': 1}", "no field 'veiws'"),
    ],
)
def test_a_patch_that_does_not_fit_is_refused_by_every_call(raw, model, patch, message):
    raw.create_index("text", unique=True)
    raw.insert({"_id": "a", "text": "old", "views": 3, "iban": "XX00"})
    notes = raw.with_model(model)
    calls = [
        lambda: notes.update("a", patch),
        lambda: notes.update_many(lambda n: n.views > 0, patch),
        lambda: notes.find_and_update(None, patch),
    ]
    if isinstance(patch, dict) and "text" not in patch and model is not Record:
        calls.append(lambda: notes.upsert_by("text", {"text": "old", **patch}))
    for call in calls:
        with pytest.raises(psdb.InvalidValue, match=f"nothing is stored.*{message}") as raised:
            call()
        assert raised.value.outcome == "not_applied"
    assert raw.get("a")["_version"] == 1


def test_a_patch_that_fits_is_applied_and_unset_takes_any_name(raw):
    raw.insert({"_id": "a", "text": "old", "views": "unreadable", "iban": "XX00", "fax": 1})
    notes, tag = raw.with_model(Plain), "new"
    notes.update("a", {"views": 4}, unset=["fax"])
    notes.update("a", lambda n: {"views": n.views + 1, "tags": [*n.tags, tag]})
    notes.update("a", "lambda n: {**n, 'text': n['text'].upper()}")
    assert notes.update_many(lambda n: n.text != tag, lambda n: {"views": len(tag + n.text)}) == 1
    assert body(raw) == {"text": "OLD", "views": 6, "iban": "XX00", "tags": ["new"]}
    with pytest.raises(psdb.InvalidValue, match="'tags.0'"):
        notes.update("a", lambda n: {"tags": n.tags + [1]})
    with pytest.raises(psdb.LambdaRaised):
        notes.update("a", lambda n: {"views": int(n.text)})
    with pytest.raises(psdb.InvalidValue, match="'text' is missing"):
        notes.update("b", {"views": 1}, upsert=True)
    notes.update("a", unset=["text"])
    assert "text" not in raw.get("a") and "b" not in raw


def test_a_patch_is_checked_with_the_rest_of_its_document(raw):
    spans = raw.with_model(Span)
    spans.insert_many(
        {"_id": f"{n:04}", "start": 0, "end": 9 if n < 2999 else 1} for n in range(3000)
    )
    with pytest.raises(psdb.InvalidValue, match="'2999'.* ends too early"):
        spans.update_many(lambda s: True, {"start": 5})
    assert spans.count(lambda s: s.start == 5) == 0

    def take(_):
        try:
            return spans.update("0000", lambda s: {"end": s.end - 1}, returning="new").end
        except psdb.InvalidValue:
            return -1

    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(take, range(12))) == [-1, -1, -1, *range(9)]


@pytest.mark.parametrize("model", [BodyFirst, Upgraded])
def test_a_patch_that_an_old_field_would_hide_is_refused(raw, model):
    raw.create_index("views", unique=True)
    raw.insert({"_id": "a", "body": "old", "views": 1})
    notes = raw.with_model(model)
    for call in [
        lambda: notes.update("a", {"text": "new"}),
        lambda: notes.update_many(lambda n: True, lambda n: {"text": n.text + "!"}),
        lambda: notes.upsert_by("views", model(text="new", views=1)),
    ]:
        with pytest.raises(psdb.InvalidValue, match="reads 'text' .* from its field 'body'"):
            call()
    with pytest.raises(psdb.InvalidArgument, match="without an idempotency key"):
        notes.with_key("k").replace("a", model(text="new"))
    notes.update("a", {"views": 2})
    assert notes.update("a", {"text": "new"}, unset=["body"], returning="new").text == "new"


@pytest.mark.parametrize("model", [TextFirst, BodyFirst, OnlyBody, Record])
def test_queries_read_a_field_under_all_its_names(raw, model):
    given = [{"body": "b"}, {"text": "a"}, {"text": "c", "body": "d"}, {}]
    raw.insert_many({"_id": str(at), **it} for at, it in enumerate(given))
    notes = raw.with_model(model)
    texts = [it.text for it in notes]
    assert texts == ["b", "a", "d" if model is BodyFirst else "c", ""]
    for _ in range(2):
        assert [*notes.find(select="text")] == [*notes.find(select=lambda n: n.text)] == texts
        assert [notes.count(lambda n, text=text: n.text == text) for text in texts] == [1] * 4
        assert [it.text for it in notes.find(sort="text")] == sorted(texts)
        notes.create_index("text")
    assert "scan" not in str(notes.explain(lambda n: n.text == "b"))
    notes.update("2", unset=["text"])
    assert notes.get("2").text == ""


@dataclass
class Page:
    slug: str
    lang: str = "en"
    title: str | None = None


def test_a_unique_index_on_a_path_sees_the_default(psdb_client, raw):
    for _ in range(2):
        pages = psdb_client.create("pages", model=Page, unique=[("slug", "lang")], exist_ok=True)
    psdb_client["pages"].insert({"_id": "a", "slug": "intro"})
    with pytest.raises(psdb.UniqueViolation):
        pages.insert(Page("intro"))
    assert pages.get_by("slug,lang", ("intro", "en")) == Page("intro")

    raw.create_index("lang", unique=True)
    raw.insert({"_id": "a", "slug": "intro"})
    with pytest.raises(psdb.AlreadyExists, match=r"drop_index\('lang'\)"):
        psdb_client.create("notes", model=Page, unique=["lang"], exist_ok=True)
    raw.drop_index("lang")
    raw.with_model(Page).create_index("lang", unique=True)
    assert raw.with_model(Page).upsert_by("lang", Page("other")) == "a"


def test_a_unique_index_on_a_lambda_sees_the_default(raw):
    raw.insert({"_id": "a", "slug": "intro"})
    pages = raw.with_model(Page)
    pages.create_index("title", unique=True)

    pages.create_index("slug", lambda p: p.lang, unique=True, name="address")
    with pytest.raises(psdb.UniqueViolation):
        pages.insert(Page("intro"))
    assert pages.upsert_by("address", Page("intro", title="A")) == "a"
    raw.update("a", unset=["lang"])
    assert pages.get_by("address", ("intro", "en")) == Page("intro", title="A")
    with pytest.raises(psdb.Error, match="rule"):
        pages.set_rule("german", lambda p: p.lang == "de")
    pages.set_rule("english", lambda p: p.lang == "en")


def test_an_index_without_the_default_answers_nothing_about_it(psdb_client, raw):
    raw.create_index("slug", "lang", unique=True, name="address")
    raw.insert({"slug": "intro"})
    with psdb_client.transaction() as tx:
        for pages in raw.with_model(Page), tx.database("notes", model=Page):
            with pytest.raises(psdb.InvalidArgument, match="does not see .* 'lang'"):
                pages.upsert_by("address", Page("intro"))
            with pytest.raises(psdb.InvalidArgument, match="does not see"):
                pages.get_by("address", ("intro", "en"))
            assert pages.get_by("address", ("intro", "de")) is None
    assert len(raw) == 1


class Address(BaseModel):
    zip: int
    token: str = Field(default_factory=lambda: uuid.uuid4().hex)


class User(BaseModel, frozen=True):
    email: Annotated[str, pydantic.StringConstraints(to_lower=True)]
    n: int = 0
    admin: bool = False
    homes: list[Address] = []
    settings: pydantic.Json[dict] | None = None


def test_every_write_stores_what_the_model_makes_of_the_values(raw):
    users = raw.with_model(User)
    users.create_index("email", unique=True)
    given = {"email": "A@X", "n": "5", "admin": "false", "homes": [{"zip": "7"}], "settings": "{}"}
    made = {"email": "a@x", "n": 5, "admin": False, "homes": [{"zip": 7}], "settings": "{}"}
    for write in [
        lambda: users.update("a", given),
        lambda: users.with_key("k").update("a", given),
        lambda: users.replace("a", given),
        lambda: users.update_many(lambda u: True, given),
        lambda: users.find_and_update(None, given),
        lambda: users.upsert_by("email", given),
        lambda: (raw.clear(), users.insert({"_id": "a", **given})),
        lambda: (raw.clear(), users.insert_many([{"_id": "a", **given}])),
    ]:
        raw.replace("a", {"email": "a@x"}, upsert=True)
        write()
        assert body(raw) == made

    for patch in lambda u: {"n": "6"}, lambda u: {"email": u.email.upper()}:
        with pytest.raises(psdb.InvalidValue, match="would read the value"):
            users.update("a", patch)
    note = Record()
    note.views = "3"
    assert raw.get(raw.with_model(Record).insert(note))["views"] == 3
    raw.with_model(Record).update("a", {"views": "4"})
    assert raw.get("a")["views"] == 4


def test_a_validator_with_changing_results_is_stored_once_or_refused(raw):
    class Salted(BaseModel):
        pw: Annotated[str, pydantic.AfterValidator(lambda it: it[36:] and it or f"{uuid.uuid4()}!")]

    class Rehashed(BaseModel):
        pw: Annotated[str, pydantic.AfterValidator(lambda it: f"h({it})")]

    users = raw.with_model(Salted)
    users.insert({"_id": "a", "pw": "plain"})
    assert raw.get("a")["pw"] == users.get("a").pw != "plain"
    with pytest.raises(psdb.InvalidValue, match="a retry would be another write"):
        users.with_key("k").update("a", {"pw": "plain"})

    users = raw.with_model(Rehashed)
    assert raw.get(users.insert(Rehashed(pw="x")))["pw"] == "h(x)"
    for write in [
        lambda: users.insert({"pw": "x"}),
        lambda: users.update("a", {"pw": "x"}),
        lambda: users.replace("a", users.get("a")),
    ]:
        with pytest.raises(psdb.InvalidValue, match="changes it at each reading"):
            write()


@pytest.mark.parametrize(
    ("field", "given", "cure"),
    [
        ((str, None), {}, "give the field a valid value"),
        (pydantic.Json[dict], {"x": "{}"}, "in place of Json"),
        (pydantic.SecretStr, {"x": "s"}, "annotate the field as str"),
    ],
)
def test_the_refusal_of_an_object_names_the_cure(raw, field, given, cure):
    model = pydantic.create_model("Model", x=field)
    with pytest.raises(psdb.InvalidValue, match=cure):
        raw.with_model(model).insert(model(**given))


class Bounded(BaseModel):
    n: int = Field(3, ge=0)
    tags: list[str] = Field([], max_length=1)


class Validated(BaseModel):
    n: int = 3

    @field_validator("n")
    @classmethod
    def is_in_stock(cls, n):
        assert n >= 0
        return n


@pytest.mark.parametrize("model", [Bounded, Validated])
@pytest.mark.parametrize("how", ["update", "upsert", "find_and_update", "update_many", "key"])
def test_concurrent_writes_keep_a_constraint(model, how):
    async def check():
        async with await psdb.aio.memory() as client:
            stock = await client.create("stock", model=model)
            if how != "upsert":
                await stock.insert({"_id": "a"})

            async def take(key):
                less = lambda s: {"n": s.n - 1}  # noqa: E731
                if how == "key" and model is Validated:
                    write = lambda tx: stock.within(tx).update("a", less)  # noqa: E731
                    return await client.with_key(key).run_transaction(write)
                if how in ("find_and_update", "update_many"):
                    return await getattr(stock, how)(lambda s: True, less)
                target = stock.with_key(key) if how == "key" else stock
                return await target.update("a", less, upsert=how == "upsert")

            ends = await asyncio.gather(*map(take, "abcdefgh"), return_exceptions=True)
            assert [type(it) for it in ends if isinstance(it, Exception)] == [psdb.InvalidValue] * 5
            assert (await stock.get("a")).n == 0

    asyncio.run(check())


def test_the_database_checks_bounds_and_a_retry_has_the_first_result(psdb_client, raw):
    raw.insert_many([{"_id": "a", "n": 1}, {"_id": "b", "n": 2, "tags": ["x"]}])
    stock = raw.with_model(Bounded)
    for _ in range(2):
        assert stock.with_key("k").update("a", lambda s: {"n": s.n - 1}, returning="new").n == 0
    with pytest.raises(psdb.InvalidValue, match=r"requires len\(tags\) <= 1 on document 'b'"):
        stock.update("b", lambda s: {"tags": [*s.tags, "y"]})
    with pytest.raises(psdb.InvalidValue, match="requires n >= 0 on document 'a'"):
        stock.update_many(lambda s: True, lambda s: {"n": s.n - 1})
    with pytest.warns(psdb.SkippedWarning, match="requires n >= 0 on document 'a'"):
        assert stock.skip_errors().update_many(lambda s: True, lambda s: {"n": s.n - 1}) == 1
    assert [it.n for it in stock] == [0, 1]

    stock = raw.with_model(Validated)
    with pytest.raises(psdb.InvalidArgument, match="if_version, or .* client.with_key"):
        stock.with_key("l").update("b", lambda s: {"n": s.n - 1})
    for _ in range(2):
        stock.with_key("l").update("b", lambda s: {"n": s.n - 1}, if_version=2)
    with psdb_client.transaction() as tx:
        stock.within(tx).update_many(lambda s: True, lambda s: {"n": s.n + 1})
        assert stock.within(tx).find_and_update(None, lambda s: {"n": s.n + 1}).n == 2
        tx.abort()
    assert [it.n for it in stock] == [0, 0]


@pytest.mark.parametrize("call", ["find_and_update", "update_many"])
def test_the_filter_and_the_patch_of_a_checked_write_share_parameters(raw, call):
    raw.insert({"_id": "a", "start": 0, "end": 9})
    write, filter = getattr(raw.with_model(Span), call), "lambda s: s['end'] == end"
    assert write(filter, "lambda s: {'end': to}", parameters={"end": 9, "to": 8})
    assert write(filter, {"start": 1}, parameters={"end": 8})
    assert body(raw) == {"start": 1, "end": 8}


def test_an_upsert_by_an_index_is_checked_again_after_a_concurrent_write(raw):
    meanwhile = []

    class Interrupted(Span):
        name: str

        @model_validator(mode="after")
        def interrupt(self):
            while meanwhile:
                raw.update("a", meanwhile.pop())
            return self

    raw.create_index("name", unique=True)
    spans = raw.with_model(Interrupted)
    spans.insert({"_id": "a", "name": "x", "start": 0, "end": 9})
    assert spans.upsert_by("name", {"name": "x", "start": "1"}) == "a"
    meanwhile.append({"end": 2})
    with pytest.raises(psdb.InvalidValue, match="ends too early"):
        spans.upsert_by("name", {"name": "x", "start": 5})
    assert body(raw) == {"name": "x", "start": 1, "end": 2}


class Camel(BaseModel, alias_generator=to_camel, populate_by_name=True):
    user_name: str = ""
    paid_cents: int = 0


class Migrated(BaseModel):
    paid_cents: int = 0

    @model_validator(mode="before")
    @classmethod
    def upgrade(cls, stored):
        return {"paid_cents": stored.get("balance", 0), **stored}


READS = [
    (lambda it: it.count(lambda a: a.paid_cents == 100), 1),
    (lambda it: it.count(lambda a: a.paid_cents == 0), 250),
    (lambda it: it.find_one(lambda a: a.paid_cents > 0).paid_cents, 100),
    (lambda it: it.find_one(sort="paid_cents", descending=True).paid_cents, 100),
    (lambda it: it.page(size=1, sort=lambda a: a.paid_cents, descending=True)[0].paid_cents, 100),
    (lambda it: sum(it.find(select=lambda a: a.paid_cents)), 100),
    (lambda it: it.distinct("paid_cents"), [0, 100]),
]


@pytest.mark.parametrize("has_index", [False, True])
def test_a_query_reads_a_name_of_python(raw, has_index):
    raw.insert({"_id": "a", "paid_cents": 100})
    accounts = raw.with_model(Camel)
    accounts.insert_many(Camel() for _ in range(250))
    if has_index:
        assert accounts.create_index(lambda a: a.paid_cents)["name"] == "paidCents"
    for read, expected in READS:
        assert read(accounts) == expected
    assert accounts.delete_many(lambda a: a.paid_cents == 0) == 250
    assert accounts.update_many(lambda a: a.paid_cents == 100, {"user_name": "ada"}) == 1


@pytest.mark.parametrize("has_index", [False, True])
def test_a_query_does_not_guess_what_a_validator_supplies(raw, has_index):
    raw.insert({"_id": "a", "balance": 100})
    accounts = raw.with_model(Migrated)
    accounts.insert_many({"paid_cents": 0} for _ in range(250))
    if has_index:
        accounts.create_index("paid_cents")
    for call in [
        *(read for read, _ in READS),
        lambda it: it.delete_many(lambda a: a.paid_cents == 0),
        lambda it: it.delete_many(lambda a: a.paid_cents == 100),
        lambda it: it.find_and_delete(lambda a: a.paid_cents == 100),
        lambda it: it.update_many(lambda a: not a.paid_cents, {"paid_cents": 1}),
    ]:
        with pytest.raises(psdb.InvalidValue, match=r"'a' lacks the field 'paid_cents'.* replace"):
            call(accounts)
    with pytest.raises(psdb.InvalidArgument, match="does not see documents such as 'a'"):
        accounts.create_index("paid_cents", name="one", unique=True)

    accounts.replace("a", accounts.get("a"))
    for read, expected in READS:
        assert read(accounts) == expected


def test_a_write_by_filter_spares_a_document_that_reads_otherwise(raw):
    class Overridden(BaseModel):
        paid_cents: int = 0

        @model_validator(mode="before")
        @classmethod
        def upgrade(cls, stored):
            return {"paid_cents": stored.get("balance", stored.get("paid_cents"))}

    raw.insert({"_id": "a", "paid_cents": 0, "balance": 100})
    accounts = raw.with_model(Overridden)
    accounts.insert_many({"_id": f"b{n}", "paid_cents": 0} for n in range(250))
    for write in [
        lambda: accounts.delete_many(lambda a: a.paid_cents == 0),
        lambda: accounts.find_and_delete(lambda a: a.paid_cents == 0),
        lambda: accounts.update_many(lambda a: not a.paid_cents, {"paid_cents": 1}),
        lambda: accounts.find_and_update(lambda a: not a.paid_cents, {"paid_cents": 1}),
    ]:
        with pytest.raises(psdb.InvalidValue, match=r"'a' matches .* replace\(id, get\(id\)\)"):
            write()
    accounts.replace("a", accounts.get("a"))
    assert accounts.find_and_delete(lambda a: a.paid_cents == 0).paid_cents == 0
    assert accounts.delete_many(lambda a: a.paid_cents == 0) == 249
    assert [it.paid_cents for it in accounts] == [100]


def test_indexes_on_aliases_serve_filters_and_sorts(raw):
    class Visit(Camel):
        seen_at: datetime

    visits = raw.with_model(Visit)
    start = datetime(2026, 1, 1, tzinfo=UTC)
    visits.insert_many(
        Visit(user_name=f"u{n % 2}", paid_cents=n, seen_at=start + timedelta(days=n))
        for n in range(600)
    )
    for key in [("user_name", "paid_cents"), ("paid_cents",), ("seen_at",)]:
        visits.create_index(*key)
    visits.create_index(lambda v: v.user_name.upper(), name="upper")
    visits.create_index("user_name", text="none", name="words")

    by_cents = {"sort": lambda v: v.paid_cents, "limit": 2}
    assert "index paidCents" in str(visits.explain(lambda v: v.paid_cents == 7))
    assert "index upper" in str(visits.explain(lambda v: v.user_name.upper() == "X"))
    assert "index words" in str(visits.explain(lambda v: psdb.search.matches(v.user_name, "x")))
    assert "in its order" in str(visits.explain(**by_cents))
    assert "in its order" in str(visits.explain(sort=lambda v: v.seen_at, limit=2))
    assert "userName == 'u1', in its order" in str(
        visits.explain(lambda v: v.user_name == "u1", **by_cents)
    )

    raw.drop_rule("store user_name as userName")
    raw.insert({"user_name": "u1", "paid_cents": 2, "seen_at": "2025-01-01T00:00:00Z"})
    found = visits.find(lambda v: v.user_name == "u1", **by_cents)
    assert [it.paid_cents for it in found] == [1, 2]
    assert visits.find_one(sort=lambda v: v.seen_at).seen_at.year == 2025


def test_a_partial_upsert_does_not_insert_after_a_concurrent_deletion(raw, monkeypatch):
    class Pair(BaseModel):
        name: str
        size: int

    check = psdb._model_checks.check_patch

    def interrupted(*arguments):
        check(*arguments)
        raw.delete_many("lambda d: True")

    monkeypatch.setattr(psdb._model_checks, "check_patch", interrupted)
    raw.create_index("name", unique=True)
    pairs = raw.with_model(Pair)
    for write, error in [
        (lambda: pairs.with_key("k1").update("a", {"name": "y"}, upsert=True), psdb.NotFound),
        (lambda: pairs.update("a", {"name": "y"}, upsert=True), psdb.InvalidValue),
        (lambda: pairs.upsert_by("name", {"name": "x"}), psdb.InvalidValue),
        (lambda: pairs.with_key("k2").upsert_by("name", {"name": "x"}), psdb.InvalidArgument),
    ]:
        raw.insert({"_id": "a", "name": "x", "size": 1})
        with pytest.raises(error):
            write()
        assert all("size" in it for it in raw)
        raw.clear()


def test_a_patch_and_a_unique_index_do_not_miss_a_name_of_python(raw):
    class Named(Camel):
        user_name: str

    raw.insert({"_id": "a", "user_name": "ada", "paid_cents": 100})
    accounts = raw.with_model(Named)
    with pytest.raises(psdb.InvalidArgument, match="does not see documents such as 'a'"):
        accounts.create_index("user_name", unique=True)
    more = accounts.update("a", lambda a: {"paid_cents": a.paid_cents + 1}, returning="new")
    assert more.paid_cents == 101
    accounts.replace("a", more)
    accounts.create_index("user_name", unique=True)
    accounts.insert_many(Named(user_name=str(n)) for n in range(100))
    assert "scan" not in str(accounts.explain(lambda a: a.user_name == "ada"))


def test_an_upsert_stores_computed_defaults_once(raw):
    class Member(BaseModel):
        mail: str
        visits: int = 0
        uid: uuid.UUID = Field(default_factory=uuid.uuid4)

    members = raw.with_model(Member)
    members.create_index("mail", unique=True)
    for upsert in [
        lambda: members.upsert_by("mail", {"mail": "a"}),
        lambda: members.update("b", {"mail": "b"}, upsert=True) or "b",
        lambda: members.update("c", lambda m: {"mail": "c", "visits": 1}, upsert=True) or "c",
    ]:
        first = members.get(upsert()).uid
        assert members.get(upsert()).uid == first
    with pytest.raises(psdb.InvalidArgument, match=r"computes \['uid'\]"):
        members.with_key("k").update("d", {"mail": "d"}, upsert=True)


class Home(BaseModel, alias_generator=to_camel, populate_by_name=True):
    zip_code: int
    country: str = "NO"


class Person(BaseModel, alias_generator=to_camel, populate_by_name=True):
    full_name: str = ""
    rank: int = 5
    home_address: Home | None = None
    earlier: list[Home] = []


def test_nested_objects_are_compared_as_they_are_read(raw):
    forms = [{"zipCode": 1, "country": "NO"}, {"zip_code": 1}, {"zipCode": 1, "junk": 0}]
    raw.insert_many({"homeAddress": it, "earlier": [it]} for it in [*forms, {"zipCode": 2}])
    raw.insert({})
    people, home = raw.with_model(Person), Home(zip_code=1)
    homes = [home]
    for test in [
        lambda p: p.home_address == home,
        lambda p: p.home_address != home,
        lambda p: p.home_address in homes,
        lambda p: home in p.earlier,
        lambda p: p.earlier == homes,
    ]:
        assert people.count(test) == sum(map(test, people))


def test_a_sort_by_a_path_has_the_default(raw):
    raw.insert_many([{"rank": 7}, {}, {"rank": 3}])
    people = raw.with_model(Person)
    people.create_index("rank")
    assert [it.rank for it in people.find(sort="rank", limit=3)] == [3, 5, 7]


def test_a_join_and_a_search_do_not_miss_a_name_of_python(raw):
    people = raw.with_model(Person)
    people.insert(Person(full_name="fox"))
    joined = people.pipeline().join(people, "full_name", field="full_name", name="other")
    names = joined.select(lambda r: r.other.full_name)
    assert names.to_list() == ["fox"]
    assert len(people.search("fox", field="full_name").to_list()) == 1

    id = raw.insert({"full_name": "fox"})
    with pytest.raises(psdb.InvalidValue, match="lacks the field 'fullName'"):
        names.to_list()
    with pytest.raises(psdb.InvalidArgument, match=f"does not see documents such as '{id}'"):
        people.search("fox", field="full_name")
    with pytest.raises(psdb.InvalidValue, match="lacks the field"):
        people.count(lambda p: psdb.search.matches(p.full_name, "fox"))
    people.replace(id, people.get(id))
    assert names.to_list() == ["fox"] * 4
    assert len(people.search("fox", lambda p: p.rank == 5, field="full_name").to_list()) == 2


def test_an_index_serves_a_nested_alias(raw):
    class Resident(BaseModel):
        home: Home

    residents = raw.with_model(Resident)
    residents.insert_many(Resident(home=Home(zip_code=n)) for n in range(100))
    raw.insert({"home": {"zip_code": 7}})
    residents.create_index("home.zip_code")
    residents.deny_full_scan()
    assert residents.count(lambda r: r.home.zip_code == 7) == 2


@pytest.mark.parametrize("key", ["full_name", lambda p: p.full_name])
@pytest.mark.parametrize("how", [{"unique": True}, {"text": "english"}])
def test_no_later_document_hides_from_an_index_under_its_python_name(raw, how, key):
    people = raw.with_model(Person)
    people.create_index(key, **how)
    people.insert(Person(full_name="fox"))
    with pytest.raises(psdb.Error, match="breaks the rule 'store full_name as fullName'"):
        raw.insert({"full_name": "fox"})
    raw.insert({"fullName": "owl", "full_name": "unread"})
    people.create_index("full_name", **how)
    assert [it.full_name for it in people.find(sort="full_name")] == ["fox", "owl"]


def test_rules_and_conditions_read_a_field_under_its_python_name(raw):
    class Account(BaseModel):
        model_config = pydantic.ConfigDict(populate_by_name=True)
        mail: str
        is_on: bool = Field(False, alias="isOn")
        is_paid: bool = Field(True, alias="isPaid")

    accounts = raw.with_model(Account)
    accounts.create_index("mail", unique=True, only_if=lambda a: a.is_on)
    accounts.set_rule("paid", lambda a: a.is_paid)
    accounts.insert(Account(mail="a", is_on=True))
    with pytest.raises(psdb.Error, match="unique index 'mail'"):
        raw.insert({"mail": "a", "is_on": True})
    with pytest.raises(psdb.Error, match="breaks the rule 'paid'"):
        raw.insert({"mail": "b", "is_paid": False})
    raw.insert({"mail": "a", "is_on": False})


def test_no_object_hides_from_a_unique_index_by_a_python_name_inside(raw):
    class Resident(BaseModel):
        home: Home | None = None

    raw.with_model(Resident).create_index("home", unique=True)
    with pytest.raises(psdb.Error, match="breaks the rule 'store zip_code as home"):
        raw.insert({"home": {"zip_code": 7}})


def test_no_document_hides_from_an_expiry_under_a_nested_python_name(raw):
    class Resident(BaseModel):
        home: Home | None = None

    raw.with_model(Resident).set_expiry("home.zip_code")
    raw.insert_many([{}, {"home": None}])
    with pytest.raises(psdb.Error, match="breaks the rule 'store zip_code as home"):
        raw.insert({"home": {"zip_code": 1_700_000_000}})


def test_the_check_of_an_index_needs_no_permission_to_scan(raw):
    id = raw.insert({"full_name": "fox"})
    raw.deny_full_scan()
    with pytest.raises(psdb.InvalidArgument, match=f"does not see documents such as '{id}'"):
        raw.with_model(Person).create_index("full_name", unique=True)


def test_a_search_is_checked_again_after_its_index_is_dropped(raw):
    people = raw.with_model(Person)
    people.create_index("full_name", text="english", name="words")
    assert people.search("fox", field="full_name").to_list() == []
    people.drop_index("words")
    people.drop_rule("store full_name as fullName")
    raw.insert({"full_name": "fox"})
    with pytest.raises(psdb.InvalidArgument, match="does not see documents"):
        people.search("fox", field="full_name")


def test_a_search_of_asyncio_is_checked_too():
    async def search():
        async with await psdb.aio.memory() as client:
            raw = await client.create("people")
            people = raw.with_model(Person)
            await people.insert(Person(full_name="fox"))
            assert len(await people.search("fox", field="full_name").to_list()) == 1
            await raw.insert({"full_name": "fox"})
            with pytest.raises(psdb.InvalidArgument, match="does not see documents"):
                await people.search("fox", field="full_name").to_list()

    asyncio.run(search())


@dataclass
class Flags:
    is_admin: bool = False


class Notes(typing_extensions.TypedDict, total=False):
    last_seen: int
    all_flags: list[Flags]


@pytest.mark.parametrize("by_name", [False, True])
@pytest.mark.parametrize("extra", ["ignore", "allow", "forbid"])
def test_plain_classes_keep_their_values_inside_a_model_with_aliases(raw, by_name, extra):
    class User(BaseModel, alias_generator=to_camel, populate_by_name=by_name, extra=extra):
        flags: Flags | None
        notes: dict[str, Notes]

    class Team(BaseModel):
        lead: User

    notes = {"a": {"lastSeen": 3, "allFlags": [{"isAdmin": True}]}}
    given = {"flags": {"isAdmin": True}, "notes": notes}
    user, users = User.model_validate(given), raw.with_model(User)
    ids = [users.insert(user), users.insert(given), raw.insert(given)]
    assert [users.get(id) for id in ids] == [user] * 3
    assert users.count(lambda u: u.flags.is_admin and u.flags == user.flags) == 3
    assert users.count(lambda u: u.notes["a"]["last_seen"] == 3) == 3
    assert users.count(lambda u: u.notes["a"].get("all_flags")[0].is_admin) == 3

    users.update(ids[0], {"flags": None})
    users.update(ids[0], {"flags": Flags(True)})
    assert users.get(ids[0]) == user
    teams = raw.with_model(Team)
    assert teams.get(teams.insert(Team(lead=user))).lead == user


class Flat(BaseModel, alias_generator=to_camel, populate_by_name=True):
    zip_code: int
    floor: int


@dataclass
class Plot:
    zip_code: int


class Renamed(BaseModel):
    zip_code: int = Field(validation_alias=AliasChoices("zipCode", "zip_code"))


@pytest.mark.parametrize(
    ("annotation", "key", "wrap"),
    [
        (Home | Flat, lambda r: r.at.zip_code, None),
        (Home | Flat, lambda r: r.at.zip_code + 1, None),
        (Plot, "at.zip_code", None),
        (Plot, "at", None),
        (Renamed, "at", None),
        (dict[str, Home], "at.k.zip_code", "k"),
    ],
)
def test_no_nested_spelling_passes_a_unique_index(raw, annotation, key, wrap):
    config = pydantic.ConfigDict(alias_generator=to_camel, populate_by_name=True)
    model = pydantic.create_model("Owner", __config__=config, at=(annotation, ...))
    raw.with_model(model).create_index(key, unique=True)
    for name in ["zipCode", "zip_code"] * 2:
        with contextlib.suppress(psdb.AlreadyExists, psdb.FailedPrecondition):
            raw.insert({"at": {wrap: {name: 7}} if wrap else {name: 7}})
    assert raw.count() == 1


def test_a_unique_index_refuses_an_alias_that_is_never_stored(raw):
    with pytest.raises(psdb.InvalidValue, match="stores that field as 'zip_code'"):
        raw.with_model(Renamed).create_index("zipCode", unique=True)


@pytest.mark.parametrize(
    "alias", ["N", AliasChoices("N", "M"), AliasChoices(AliasPath("p", 0), "N")]
)
@pytest.mark.parametrize("wrap", [lambda it: it, lambda it: [it], lambda it: {"k": it}])
def test_a_plain_dataclass_with_an_alias_of_its_own_keeps_its_value(raw, alias, wrap):
    count = make_dataclass("Count", [("n", Annotated[int, Field(validation_alias=alias)], 0)])
    value = wrap(count(7))
    annotation = {count: count, list: list[count], dict: OrderedDict[str, count]}[type(value)]
    model = pydantic.create_model("Outer", inner=(annotation, ...))
    outers = raw.with_model(model)
    assert outers.get(outers.insert(model(inner=value))).inner == value


def test_a_plain_dataclass_that_is_read_only_from_a_path_is_refused(raw):
    only_path = Annotated[int, Field(validation_alias=AliasPath("p", 0))]
    inner = make_dataclass("Count", [("n", only_path, 0)])
    with pytest.raises(psdb.InvalidValue, match="'n' of Count has only an AliasPath"):
        raw.with_model(pydantic.create_model("Outer", inner=(inner, ...)))


def counting(alias, by_name=False):
    """A model with a plain class inside, whose field `n` has this alias."""
    count = make_dataclass("Count", [("n", Annotated[int, Field(validation_alias=alias)], 0)])
    config = pydantic.ConfigDict(validate_by_name=by_name)
    return pydantic.create_model("Outer", __config__=config, inner=(count | None, ...))


@pytest.mark.parametrize("by_name", [False, True])
@pytest.mark.parametrize("places", list(itertools.permutations(["N", "M", "n", "p"], 3)))
def test_lambdas_and_reading_agree_with_pydantic_on_a_plain_class(raw, places, by_name):
    choices = [AliasPath("p", 0) if it == "p" else it for it in places]
    model = counting(AliasChoices(*choices), by_name)
    outers, every = raw.with_model(model), {"N": 1, "M": 2, "n": 3, "p": [4]}
    raw.create_index("inner.n")

    def equal_to(value):
        return lambda o: o.inner.n == value

    for size in range(len(every) + 1):
        for inner in map(dict, itertools.combinations(every.items(), size)):
            id = raw.insert({"inner": inner})
            expected = model.model_validate({"inner": inner}).inner.n
            if "n" in inner and expected not in (0, 3):
                with pytest.raises(psdb.InvalidValue, match="different values as 'n' and"):
                    outers.get(id)
            else:
                # PSDB stores the name in Python, so it reads that even where pydantic does not.
                expected = inner.get("n", expected)
                assert outers.get(id).inner.n == expected
                assert list(outers.find(select=lambda o: o.inner.n)) == [expected]
                assert outers.count(equal_to(expected)) == 1
            raw.delete(id)


@pytest.mark.parametrize("second", [{"N": 7}, {"M": 7}, {"n": 8, "N": 7}, {"n": 8, "M": 7}])
def test_no_alias_of_a_plain_class_passes_a_unique_index(raw, second):
    raw.with_model(counting(AliasChoices("N", "M"))).create_index("inner.n", unique=True)
    raw.insert({"inner": {"n": 7, "N": 7}})
    with pytest.raises(psdb.FailedPrecondition):
        raw.insert({"inner": second})


def test_a_patch_that_an_alias_of_a_plain_class_would_hide_is_refused(raw):
    outers = raw.with_model(counting("N"))
    id = raw.insert({"inner": {"N": 1}})
    with pytest.raises(psdb.InvalidValue, match="different values"):
        outers.update(id, "lambda d: {'inner': {**d['inner'], 'n': 2}}")
    assert outers.get(id).inner.n == 1


def test_aliases_of_a_plain_class_that_would_miss_values_are_refused(raw):
    with pytest.raises(psdb.InvalidValue, match="stores that field as 'n'"):
        raw.with_model(counting("N")).create_index("inner.N", unique=True)

    pair = make_dataclass("Pair", [("a", Annotated[int, Field(alias="b")]), ("b", int)])
    with pytest.raises(psdb.InvalidValue, match="another of its fields"):
        raw.with_model(pydantic.create_model("Outer", inner=(pair, ...)))


@pytest.mark.parametrize("outer", [None, to_camel])
@pytest.mark.parametrize("inner", [None, to_camel, to_pascal])
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_plain_class_has_the_aliases_of_the_nearest_model(raw, outer, inner, order, is_wrapped):
    class Guest(BaseModel, alias_generator=inner):
        flags: Flags

        if is_wrapped:

            @model_validator(mode="wrap")
            @classmethod
            def _passed_on(cls, value, handler):
                return handler(value)

    both = dict([("own", (Flags, ...)), ("guest", (Guest, ...))][::order])
    config = pydantic.ConfigDict(alias_generator=outer)
    model = pydantic.create_model("Host", __config__=config, **both)
    hosts, guest = raw.with_model(model), Guest.model_construct(flags=Flags(True))

    stored = raw.get(hosts.insert(model.model_construct(own=Flags(True), guest=guest)))
    assert [stored["own"], *stored["guest"].values()] == [{"is_admin": True}] * 2
    read = hosts.get(stored["_id"])
    assert read.own == read.guest.flags == Flags(True)

    own, other = ((it or str) for it in (outer, inner))
    raw.insert({"own": {own("is_admin"): True}, "guest": {other("flags"): {other("is_admin"): 1}}})
    assert hosts.count(lambda h: h.own.is_admin and h.guest.flags.is_admin) == 2


class Branch(typing_extensions.TypedDict, total=False):
    zip_code: Annotated[str, Field(validation_alias=AliasChoices("zipCode", AliasPath("z", 0)))]
    all_flags: list[Flags]
    sub_branches: list[Branch]


class Bank(BaseModel, alias_generator=to_camel):
    main: Branch
    either: Branch | str = ""
    plot: Plot | str = ""
    by_city: dict[str, list[Branch]] = {}


NO_FLAGS = Flags()
WHOLE_USES = [
    lambda b: "zip_code" in b.main,
    lambda b: "zipCode" not in b.main and b.main.get("zipCode") is None,
    lambda b: (b.main["all_flags"][0] or NO_FLAGS).is_admin,
    lambda b: sorted(b.main.keys()) == ["all_flags", "sub_branches", "zip_code"],
    lambda b: {k: v for k, v in b.main.items() if k == "zip_code"} == {"zip_code": "X"},
    lambda b: dict(b.main).get("zip_code") == "X",
    lambda b: b.main["sub_branches"] == [{"sub_branches": [{"zip_code": "Y"}]}],
    lambda b: b.main.get("sub_branches", [])[0]["sub_branches"][0] == {"zip_code": "Y"},
    lambda b: b.main["all_flags"][0].is_admin,
    lambda b: b.either.get("zip_code") == "E" and b.plot.zip_code == 7,
    lambda b: [list(it) for it in b.by_city["zipCode"]] == [["zip_code"]],
]


@pytest.mark.parametrize("test", WHOLE_USES)
def test_lambdas_see_a_typed_dict_with_aliases_as_it_is_read(raw, test):
    inner = [{"subBranches": [{"z": ["Y"]}]}]
    main = {"zipCode": "X", "allFlags": [{"isAdmin": True}], "subBranches": inner}
    given = {"main": main, "either": {"zipCode": "E"}, "plot": {"zipCode": 7}}
    given["byCity"] = {"zipCode": [{"zipCode": "C"}]}
    bank, banks = Bank.model_validate(given), raw.with_model(Bank)
    assert test(bank)

    assert [banks.get(id) for id in (raw.insert(given), banks.insert(bank))] == [bank] * 2
    assert banks.count(test) == 2
    assert list(banks.find(select="either.zip_code")) == ["E"] * 2
    banks.set_rule("as read", test)
    raw.insert(given)


class Shop(BaseModel, alias_generator=to_camel):
    main_flags: Flags = Flags()
    notes: Notes = {}
    renamed: Renamed | None = None


def test_unset_removes_a_nested_field_under_all_its_names(raw):
    shops = raw.with_model(Shop)
    given = {"mainFlags": {"isAdmin": True}, "notes": {"lastSeen": 1}, "renamed": {"zipCode": 1}}
    id = raw.insert(given)
    shops.update(id, {}, unset=["main_flags.is_admin", "notes.last_seen", "renamed.zip_code"])
    assert [raw.get(id)[name] for name in given] == [{}] * 3


def test_an_index_serves_an_entry_of_a_typed_dict_with_aliases(psdb_client):
    shops = psdb_client.create("shops", model=Shop, index=["notes.last_seen"], deny_full_scan=True)
    shops.insert(Shop(notes={"lastSeen": 1}))
    psdb_client["shops"].insert({"notes": {"lastSeen": 1}})
    assert shops.count(lambda s: s.notes["last_seen"] == 1) == 2


def test_a_plain_dataclass_may_have_its_default_in_a_field_of_pydantic(raw):
    count = make_dataclass("Count", [("n", int, Field(5, alias="N"))])
    outers = raw.with_model(pydantic.create_model("Outer", inner=(count, ...)))
    raw.insert_many([{"inner": {}}, {"inner": {"N": 5}}])
    assert [it.inner.n for it in outers.find(lambda o: o.inner.n == 5)] == [5, 5]


T = TypeVar("T")


@dataclass
class Line:
    item_count: int
    is_gift: bool = False
    sent_at: datetime | None = None


class Item(BaseModel, alias_generator=to_camel):
    item_count: int


@dataclass
class Edit(Generic[T]):
    new_value: T
    old_values: list[T] = field(default_factory=list)


class Cart(BaseModel, alias_generator=to_camel):
    lines: list[Line] | None
    items: list[Item] | None
    first: Line
    second: Line | Plot
    line_edit: Edit[Line]
    item_edit: Edit[Item]
    notes_edit: Edit[Notes]
    saved: pydantic.RootModel[list[Line]]


LINE = Line(2, sent_at=datetime(2024, 1, 1, tzinfo=UTC))
PLOT = Plot(7)


@pytest.fixture
def carts(raw):
    """A document that is stored through the model, and the same as pydantic writes it."""
    item = Item(itemCount=2)
    edits = {"lineEdit": Edit(LINE, [LINE]), "itemEdit": Edit(item)}
    edits["notesEdit"] = Edit({"last_seen": 3})
    fields = {"lines": [LINE], "items": [item], "first": LINE, "second": PLOT}
    cart = Cart.model_construct(**edits, **fields, saved=pydantic.RootModel[list[Line]]([LINE]))

    carts = raw.with_model(Cart)
    ids = [carts.insert(cart), raw.insert(cart.model_dump(by_alias=True, mode="json"))]
    assert [carts.get(id).model_dump() for id in ids] == [cart.model_dump()] * 2
    return carts


@pytest.mark.parametrize(
    "value",
    [
        lambda c: sum(it.item_count for it in c.items or []),
        lambda c: [it.is_gift for it in (c.lines if c.lines else ())],
        lambda c: LINE in (c.lines or []),
        lambda c: [it.item_count for it in c.lines if it == LINE],
        lambda c: c.first == LINE,
        lambda c: c.second == PLOT,
        lambda c: c.line_edit.new_value.item_count + c.line_edit.old_values[0].item_count,
        lambda c: c.line_edit.new_value == LINE,
        lambda c: c.item_edit.new_value.item_count,
        lambda c: c.notes_edit.new_value.get("last_seen"),
        lambda c: [it.item_count for it in c.saved.root],
    ],
)
def test_lambdas_agree_with_python_on_nested_objects_of_both_writers(carts, value):
    assert list(carts.find(select=value)) == [value(it) for it in carts]


def test_paths_and_patches_see_nested_objects_of_both_writers(carts):
    assert carts.distinct("line_edit.new_value.item_count") == [2]
    assert carts.distinct("second") == [{"zip_code": 7}]
    carts.update_many(lambda c: True, lambda c: {"lines": [c.first, *(c.lines or [])]})
    assert [it.lines for it in carts] == [[LINE, LINE]] * 2


def test_a_rule_reads_a_long_list_of_plain_classes_within_its_steps(raw):
    class Order(BaseModel, alias_generator=to_camel):
        lines: list[Line] | None

    orders = raw.with_model(Order)
    orders.set_rule("short", lambda o: o.lines is None or o.lines and len(o.lines) <= 200)
    orders.set_rule("counted", lambda o: all(it.item_count > 0 for it in o.lines))
    orders.insert(Order(lines=[LINE] * 200))
    with pytest.raises(psdb.RuleViolated):
        raw.insert({"lines": [{"itemCount": 0}]})


def test_a_refused_unique_index_is_not_left_in_a_database_that_exists(psdb_client):
    psdb_client.create("people").insert({"full_name": "fox"})
    with pytest.raises(psdb.InvalidArgument, match="does not see documents"):
        psdb_client.create("people", model=Person, unique=["full_name"], exist_ok=True)
    assert psdb_client["people"].indexes() == []


@pytest.mark.parametrize(
    ("old", "derive", "is_kept"),
    [
        ("DE123", bool, True),
        ("DE123", lambda it: it[:2], True),
        (18, lambda it: it >= 18, True),
        ("banned", lambda it: it not in ("banned", "expired"), True),
        (["a", "b"], len, True),
        ({"city": "Oslo"}, lambda it: "city" in it, True),
        ("gold", {"gold": "paid", "silver": "paid", "none": "free"}.__getitem__, True),
        ("gold", {"gold": "gold", "silver": "silver"}.__getitem__, False),
        ("Ada Lovelace", lambda it: it.split(), False),
        (2.5, lambda it: round(it * 100), True),
        (["a", "b"], ",".join, False),
        ("2024-05-01", lambda it: date.fromisoformat(it).toordinal(), True),
        ("refunded", lambda it: {"refunded": "closed", "done": "closed"}.get(it, it), True),
        (1, {0: "new", 1: "open", 2: "done", 3: "open"}.get, True),
        ("A+", {"A+": "A", "A-": "A"}.get, True),
        ("a, b", lambda it: it.split(", "), False),
        (-5, abs, True),
        ("?", bool, True),
        ("5", int, False),
        (None, lambda it: it, False),
        ({"city": "Oslo"}, lambda it: it["city"], False),
    ],
)
def test_replace_keeps_a_field_of_which_a_validator_takes_only_a_part(raw, old, derive, is_kept):
    class Derived(BaseModel):
        new: Any

        @model_validator(mode="before")
        @classmethod
        def upgrade(cls, stored):
            return stored if "new" in stored else {"new": derive(stored["old"])}

    raw.insert({"_id": "a", "old": old})
    derived = raw.with_model(Derived)
    derived.replace("a", derived.get("a"))
    assert body(raw) == {"new": derive(old)} | ({"old": old} if is_kept else {})


def split_text(value):
    return value.split(",") if isinstance(value, str) else value


class Labels(BaseModel):
    names: Annotated[list[str], pydantic.BeforeValidator(split_text)] | None = None


class Tagged(BaseModel):
    tags: list[str] = []
    labels: Labels = Labels()
    size: int = 0

    parse = field_validator("tags", mode="before")(split_text)


def test_a_lambda_does_not_take_the_characters_of_a_text_for_a_list(raw):
    old = {"tags": "ab,c", "labels": {"names": "ab,c"}}
    raw.insert({"_id": "a", **old})
    tagged = raw.with_model(Tagged)
    calls = [
        (lambda: tagged.count(lambda t: "a" in t.tags), 0),
        (lambda: tagged.count(lambda t: "a" in t.labels.names), 0),
        (lambda: list(tagged.find(select=lambda t: len(t.tags))), [2]),
        (lambda: tagged.delete_many(lambda t: "a" in t.tags), 0),
        (lambda: tagged.update_many(lambda t: True, lambda t: {"size": len(t.tags)}), 1),
        (lambda: tagged.update("a", lambda t: {"tags": [*t.tags, "new"]}), None),
    ]
    for call, _ in calls:
        with pytest.raises(psdb.InvalidValue, match=r"replace\(id, get\(id\)\)"):
            call()
    assert body(raw) == old

    tagged.replace("a", tagged.get("a"))
    assert [call() for call, _ in calls] == [result for _, result in calls]
    assert (tagged.get("a").tags, tagged.get("a").size) == (["ab", "c", "new"], 2)


def test_a_change_of_many_that_meets_such_a_text_says_how_many_it_changed(raw):
    raw.insert_many([*[{"tags": ["a"]}] * 9_999, {"_id": "last", "tags": "a,b"}])
    with pytest.raises(psdb.PartlyDone, match=r"replace\(id, get\(id\)\)") as raised:
        raw.with_model(Tagged).delete_many(lambda t: "a" in t.tags)
    assert raised.value.details == {"changed": 10_000 - len(raw)}


def test_an_index_serves_a_list_that_has_a_validator(psdb_client):
    tagged = psdb_client.create("tagged", model=Tagged, index=["tags"], deny_full_scan=True)
    tagged.insert_many([Tagged(tags=["a"]), Tagged(tags=["b"])])
    assert tagged.count(lambda t: "a" in t.tags) == 1

    tagged.create_index("tags", text="none")
    ranked = tagged.find(
        lambda t: search.matches(t.tags, "b"),
        sort=lambda t: search.bm25(t.tags, "b"),
        descending=True,
    )
    assert [it.tags for it in ranked] == [["b"]]
