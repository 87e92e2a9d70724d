"""Fixtures for pytest, which finds them as soon as the package is installed."""

from collections.abc import Iterator

import pytest

import psdb


@pytest.fixture
def psdb_client() -> Iterator[psdb.Client]:
    """A new, empty database in memory."""
    with psdb.memory() as client:
        yield client


@pytest.fixture
def psdb_cluster() -> Iterator[psdb.Cluster]:
    """A new cluster of three masters and three workers, whose nodes the test can kill."""
    with psdb.cluster() as cluster:
        yield cluster
