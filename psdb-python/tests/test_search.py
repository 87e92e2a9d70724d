"""Proves that search by words and by vectors returns what BM25 and NumPy compute, and that the
module `search` and arrays work in real lambdas."""

import asyncio
import math
from dataclasses import dataclass

import psdb
import pytest
from psdb import aio, search
from psdb._lambdas import translate
from psdb.search import cosine

numpy = pytest.importorskip("numpy")

NOTES = [
    {"_id": "cat", "text": "A cat runs", "v": [1.0, 0.0], "year": 2020},
    {"_id": "dog", "text": "Dogs run after dogs", "v": [3.0, 4.0], "year": 2021},
    {"_id": "fox", "text": "The fox and the dog sleep", "v": [0.0, 0.5], "year": 2022},
]


def bm25(frequency, length, documents_with_word):
    """The score of one word among `NOTES`."""
    idf = math.log(1 + (3 - documents_with_word + 0.5) / (documents_with_word + 0.5))
    return idf * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * length / (13 / 3)))


def ids(results):
    return [it["_id"] for it in results]


@pytest.fixture
def notes(psdb_client):
    notes = psdb_client.create("notes")
    notes.insert_many(NOTES)
    notes.create_index("text", text="en")
    notes.create_index("v", vector=2)
    return notes


def test_indexes_show_their_kind(notes):
    created = [notes.create_index("v", signs=2), notes.create_index("year")]
    listed = notes.indexes()
    assert {it["name"]: (it["kind"], it["language"], it["dimensions"]) for it in listed} == {
        "text:text": ("text", "english", None),
        "v:vector": ("vector", None, 2),
        "v:signs": ("signs", None, 2),
        "year": ("value", None, None),
    }
    assert [(it["kind"], it["dimensions"]) for it in created] == [("signs", 2), ("value", None)]


def test_search_takes_the_field_and_the_language_of_the_index(notes):
    assert notes.search("dog").to_list() == [notes.get("dog"), notes.get("fox")]
    assert ids(notes.search("running dogs")) == ["dog"]
    assert ids(notes.search("running dogs", any_word=True)) == ["dog", "cat", "fox"]
    assert ids(notes.search("running dogs", any_word=True, skip=1, limit=1)) == ["cat"]
    assert ids(notes.search("dogs", language="none")) == ["dog"]
    assert ids(notes.search("2022", field="year")) == ["fox"]
    assert ids(notes.search("cat 2020", field=lambda d: [d["text"], d["year"]])) == ["cat"]


def test_without_an_index_search_reads_whole_documents(films):
    assert ids(films.search("drama war")) == ["ran"]


def test_scores_are_those_of_the_formulas(notes):
    dog, fox = pytest.approx(bm25(2, 4, 2)), pytest.approx(bm25(1, 6, 2))
    found = notes.search("dog", with_score=True).to_list()
    assert found == [(notes.get("dog"), dog), (notes.get("fox"), fox)]
    assert list(notes.search("dog", select="year", with_score=True)) == [(2021, dog), (2022, fox)]

    for metric, expected in {
        "cosine": [("fox", 1.0), ("dog", 0.8), ("cat", 0.0)],
        "dot": [("dog", 8.0), ("fox", 1.0), ("cat", 0.0)],
        "distance": [("fox", 1.5), ("cat", math.sqrt(5)), ("dog", math.sqrt(13))],
    }.items():
        found = notes.nearest("v", [0, 2], metric=metric, select="_id", with_score=True)
        assert found.to_list() == [(id, pytest.approx(score)) for id, score in expected]


@pytest.mark.parametrize("name", ["words", "vector", "search", "d"])
def test_the_names_of_the_caller_meet_none_of_the_search(notes, run, name):
    given = {"select": f"lambda n: n.year - {name}", "parameters": {name: 2021}, "with_score": True}
    filter = f"lambda n: n.year > {name}"
    assert list(notes.search("dog", filter, **given)) == [(1, pytest.approx(bm25(1, 6, 2)))]
    assert list(notes.nearest("v", [1, 0], filter, **given)) == [(1, 0.0)]

    printed = run(f"""
import psdb
notes = psdb.memory().create("notes")
notes.insert_many({NOTES})
{name} = 2021
given = dict(select=lambda n: n["year"] - {name}, with_score=True)
for filter in (lambda n: n["year"] > {name}, lambda {name}: {name}["year"] > 2021):
    print([it for it, _ in notes.search("the", filter, **given)], end="")
    print([it for it, _ in notes.nearest("v", [1, 0], filter, **given)], end="")
""")
    assert printed == "[1]" * 4


def test_a_variable_named_search_keeps_its_meaning(notes):
    search = "FOX"
    assert ids(notes.find(lambda d: search.lower() in d["text"])) == ["fox"]
    assert ids(notes.find(lambda d: d["_id"].upper() in search)) == ["fox"]
    assert ids(notes.find(lambda d: psdb.search.matches(d["text"], search))) == ["fox"]
    assert ids(notes.find(lambda search: cosine(search["v"], [0, 1]) == 1)) == ["fox"]
    assert notes.count("lambda d: search.lower() in d.text", parameters={"search": search}) == 1

    last = notes.pipeline().group(year=psdb.aggregates.max("year"))
    assert ids(notes.pipeline().let(search=last).filter("lambda d: d.year == search")) == ["fox"]
    # An index is known by its text.
    assert translate(lambda search: search["year"])[0] == "lambda search: search['year']"


def test_a_hybrid_sum_is_a_real_lambda_that_uses_the_indexes(notes):
    words, q = "dog", numpy.array([1, 0.25], numpy.float32)
    score = lambda d: search.cosine(d["v"], q) + search.relevance(d["text"], words, "english")
    highest = bm25(1e12, 1, 2)
    expected = [
        4 / 5 / math.hypot(1, 0.25) + bm25(2, 4, 2) / highest,
        1 / math.hypot(1, 0.25),
        0.25 / math.hypot(1, 0.25) + bm25(1, 6, 2) / highest,
    ]
    found = notes.find(sort=score, descending=True, limit=3, select=score)
    assert found.to_list() == pytest.approx(expected)
    plan = str(notes.explain(sort=score, descending=True, limit=2))
    assert "text:text" in plan and "v:vector" in plan


def test_the_functions_return_the_same_in_python_and_in_a_lambda(notes):
    def each(d):
        return [
            search.words(d["text"], "english"),
            search.spans(d["text"], "dog", language="english"),
            search.matches(d["text"], "dog cat", "english", any_word=True),
            search.matches(d["text"], "dog cat", "english"),
            search.cosine(d["v"], (0, 1)),
            search.dot(d["v"], [1, 1]),
            search.distance(d["v"], [0, 0]),
        ]

    expected = [["dog", "run", "after", "dog"], [[0, 4], [15, 19]], True, False, 0.8, 7.0, 5.0]
    assert each(NOTES[1]) == expected
    assert notes.find(lambda d: d["_id"] == "dog", select=each).to_list() == [expected]

    asked = "Running"
    same = lambda d: search.words(asked, "english")[0] in search.words(d["text"], "english")
    assert ids(notes.find(same)) == ["cat", "dog"]
    with pytest.raises(psdb.InvalidQuery, match="statistics of a database"):
        search.bm25("a dog", "dog")
    with pytest.raises(psdb.InvalidValue):
        search.cosine([1, 2], [1, 2, 3])


@pytest.mark.parametrize("dtype", ["f2", "f4", "f8", ">f4", "i1", "u8"])
def test_arrays_are_vectors_everywhere(psdb_client, dtype):
    # Columns are not contiguous.
    columns = numpy.random.default_rng(1).uniform(1, 100, (8, 31)).astype(dtype)
    *vectors, q = columns.T
    points = psdb_client.create("points")
    points.create_index("v", vector=8)
    points.insert_many({"_id": str(n), "v": it} for n, it in enumerate(vectors))
    assert points.get("3")["v"] == vectors[3].tolist()

    distances = numpy.linalg.norm(numpy.array(vectors, float) - q.astype(float), axis=1)
    expected = [str(n) for n in numpy.argsort(distances)[:10]]
    assert ids(points.nearest("v", q, metric="distance")) == expected
    assert ids(points.find(sort=lambda d: search.distance(d["v"], q), limit=10)) == expected
    text = "lambda d: search.distance(d.v, q)"
    assert ids(points.find(sort=text, limit=10, parameters={"q": q})) == expected

    points.update("3", lambda d: {"v": q})
    assert ids(points.nearest("v", q, limit=1)) == ["3"]


def test_what_differs_for_an_array_and_a_list_is_refused(notes):
    q, years = numpy.array([3.0, 4.0]), numpy.array([2020, 2022])
    assert ids(notes.find(lambda d: d["year"] in years)) == ["cat", "fox"]
    assert ids(notes.find(lambda d: d["v"] == q.tolist())) == ["dog"]
    assert ids(notes.find(lambda d: search.distance(d["v"], q / 2) == 2.5)) == ["dog"]
    for differs in (lambda d: d["v"] == q, lambda d: d["v"] + q, lambda d: d["year"] and q):
        with pytest.raises(psdb.InvalidQuery, match="array of NumPy"):
            notes.find(differs)


@dataclass
class Note:
    text: str
    v: numpy.ndarray


def test_a_model_is_searched_and_returned(notes):
    typed = notes.with_model(Note)
    typed.insert(Note("An owl", numpy.array([-1, 0], numpy.float32)))
    [(owl, score)] = typed.nearest(lambda n: n.v, [-2, 0], limit=1, with_score=True)
    assert (owl.text, owl.v.tolist(), score) == ("An owl", [-1, 0], 1)
    assert [it.text for it in typed.search("owls", lambda n: n.v[0] < 0)] == ["An owl"]
    assert typed.count(lambda n: search.matches(n, "owl")) == 1
    assert typed.count(lambda n: search.matches((n.text, "bird"), "owl bird")) == 1


def test_candidates_come_from_the_index_of_signs(notes):
    notes.insert({"_id": "owl", "text": "", "v": [-1, -1]})
    notes.create_index("v", signs=2)
    found = notes.nearest("v", [-2, -2], candidates=2, limit=1, select="_id", with_score=True)
    assert found.to_list() == [("owl", pytest.approx(1))]


def test_a_vector_of_another_length_than_its_index_is_missing_or_refused(psdb_client):
    notes = psdb_client.create("notes")
    notes.insert_many([*NOTES, {"_id": "ant", "v": [1, 0, 0]}])
    with pytest.raises(psdb.LambdaRaised, match="'ant'"):
        notes.nearest("v", [1, 0]).to_list()

    notes.create_index("v", vector=2)
    assert [it["unindexed"] for it in notes.indexes() if it["kind"] == "vector"] == [1]
    for metric in ("cosine", "distance"):
        assert ids(notes.nearest("v", [1, 0], metric=metric))[3] == "ant"
    with pytest.raises(psdb.InvalidArgument, match="has 3 elements"):
        notes.nearest("v", [1, 0, 0]).to_list()


def test_a_transaction_finds_its_own_writes(psdb_client, notes):
    with psdb_client.transaction() as tx:
        tx["notes"].insert({"_id": "owl", "text": "Owls", "v": [-1, 0]})
        assert ids(tx["notes"].search("owl")) == ["owl"]
        assert ids(tx["notes"].nearest("v", [-1, 0], limit=1)) == ["owl"]
        assert ids(notes.search("owl")) == []


def test_asyncio_on_several_shards():
    async def main():
        async with await aio.cluster(masters=1, workers=1) as client:
            notes = await client.create("notes", shards=4)
            await notes.insert_many(NOTES)
            assert (await notes.create_index("text", text="english"))["kind"] == "text"
            found = await notes.search("dog", select="_id", with_score=True).to_list()
            return found, [it["_id"] async for it in notes.nearest("v", numpy.array([1, 0]))]

    scores = [("dog", pytest.approx(bm25(2, 4, 2))), ("fox", pytest.approx(bm25(1, 6, 2)))]
    assert asyncio.run(main()) == (scores, ["cat", "dog", "fox"])


@pytest.mark.parametrize(
    ("mistake", "said"),
    [
        (lambda notes: notes.create_index("text", text="en", vector=2), "one of text, vector"),
        (lambda notes: notes.create_index("text", text="klingon"), "klingon"),
        (lambda notes: notes.create_index("text", "year", text="en"), "one field"),
        (lambda notes: notes.search("dog", language="klingon"), "klingon"),
        (lambda notes: notes.search("dog", "text"), "is no lambda"),
        (lambda notes: notes.nearest("v", [1, 0], metric="l2"), "'dot' or 'distance', not 'l2'"),
        (lambda notes: notes.nearest("v", "a dog"), "a vector is a list of numbers"),
        (lambda notes: notes.nearest("v", numpy.ones((1, 2))), "one dimension"),
        (lambda notes: notes.nearest("v", numpy.array([1, numpy.nan])), r"\[1\].*no number nan"),
        (lambda notes: notes.insert({"v": numpy.ones(2, complex)}), "array of complex128"),
    ],
)
def test_mistakes_are_named(notes, mistake, said):
    with pytest.raises(psdb.InvalidArgument, match=said):
        mistake(notes)
