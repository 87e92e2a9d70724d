"""Proves that each opening of an encrypted directory needs its key, also across a rotation."""

import psdb
import pytest

KEY = "correct horse"


def test_a_second_opening_needs_the_key_and_takes_over_after_a_rotation(tmp_path):
    data, file = tmp_path / "data", tmp_path / "key"
    file.write_text(KEY + "\n")
    with psdb.open(data, key=KEY) as owner, psdb.open(data, key_file=file) as second:
        notes = second.create("notes")
        notes.insert({"text": "a marker text"})
        for key in [None, "battery staple"]:
            with pytest.raises(psdb.WrongKey):
                psdb.open(data, key=key)

        assert psdb.rotate_key(data, key=KEY, new_key=bytes(range(32))) == 2
        file.write_bytes(bytes(range(32)))
        assert second.status()["disks"][0]["rotating"]
        assert not any(b"marker" in it.read_bytes() for it in data.glob("*/*[0-9].*"))
        owner.close()
        assert (notes.count(), second.compact()[0]["note"]) == (1, None)
        assert not second.status()["disks"][0]["rotating"]


def test_a_backup_has_its_own_key(tmp_path):
    with psdb.open(tmp_path / "data", key=KEY) as client:
        client.create("notes").insert({})
        with pytest.raises(psdb.InvalidArgument, match="plain_text"):
            client.backup(tmp_path / "plain")
        assert not (tmp_path / "plain").exists()
        assert not client.backup(tmp_path / "plain", plain_text=True)["encrypted"]
        assert psdb.verify_backup(tmp_path / "plain", number=1)["databases"] == {"notes": 1}
        assert client.backup(tmp_path / "b", key="battery staple")["encrypted"]
    with pytest.raises(psdb.WrongKey):
        psdb.verify_backup(tmp_path / "b", key=KEY)
    assert psdb.verify_backup(tmp_path / "b", key="battery staple")["databases"] == {"notes": 1}
    assert psdb.prune_backups(tmp_path / "b", keep=1, key="battery staple")["kept"] == [1]
    with psdb.memory() as client:
        with pytest.raises(psdb.InvalidArgument, match="plain_text"):
            client.restore(tmp_path / "b", key="battery staple")
        restored = client.restore(tmp_path / "b", key="battery staple", plain_text=True)
        assert restored["documents"] == 1


def test_an_empty_key_does_not_turn_encryption_off(tmp_path):
    for given in [{"key": ""}, {"key": b""}, {"key_file": ""}]:
        with pytest.raises(psdb.InvalidArgument):
            psdb.open(tmp_path / "data", **given)
    assert not (tmp_path / "data").exists()
