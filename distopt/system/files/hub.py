"""Where a Hugging Face model comes from: a folder, or a commit on the hub. All functions raise ConfigError."""

import importlib.util
import logging
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from http import HTTPStatus
from pathlib import Path
from typing import Any

from distopt.errors import ConfigError, advise_installing, listed, unwritten
from distopt.system.files import digest
from distopt.system.files.untrusted import BROKEN, reason
from distopt.system.torch_version import describe_outdated_torch

COMMIT = re.compile(r"[0-9a-f]{40}")
SOURCE = ("name", "id", "revision")  # the settings of the group `model` that name the weights
PACKAGES = ("huggingface_hub", "peft", "tokenizers", "torch", "transformers")  # of the extra `hf`


def require_extra() -> None:
    """Refuse an installation without the extra `hf`."""
    if missing := [name for name in PACKAGES if importlib.util.find_spec(name) is None]:
        raise ConfigError(f"model=hf: needs {listed(missing)}; {advise_installing('hf')}")
    if problem := describe_outdated_torch():
        raise ConfigError(f"model=hf: {problem}")


def pinned(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the group `model` with an absolute folder, or with the commit of its revision."""
    name, revision = settings.get("id"), settings.get("revision")
    if settings.get("name") != "hf" or not isinstance(name, str) or not name:
        return dict(settings)
    if (path := Path(name).expanduser()).exists() or name.startswith(("/", ".", "~")):
        return {**settings, "id": str(path.resolve())}
    return {**settings, "revision": _commit(name, None if revision is None else str(revision))}


def is_folder(settings: Mapping[str, Any]) -> bool:
    """Return whether pinned settings name a folder."""
    return bool(settings["id"].startswith("/"))


def identified(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the group `model` with what identifies the weights: the commit, or the hash of a folder's files."""
    found = pinned(settings)
    if found.get("name") == "hf" and isinstance(found.get("id"), str) and is_folder(found):
        with suppress(*BROKEN):  # loading it tells what is wrong
            return found | {"id": digest.of_file(found["id"])}
    return found


def file(settings: Mapping[str, Any], *names: str) -> Path | None:
    """Return the first of some files that a pinned model has, downloaded if need be; None if it has none.

    Without a connection, a file that does not exist looks like one that is not cached, so the others are still tried.
    """
    if is_folder(settings):
        return next((path for name in names if (path := Path(settings["id"], name)).is_file()), None)
    problems = []
    for name in names:
        try:
            if found := _downloaded(settings["id"], settings["revision"], name):
                return found
        except ConfigError as error:
            problems.append(error)
    if problems:
        raise problems[0]
    return None


@cache
def _commit(name: str, revision: str | None) -> str:
    if revision and COMMIT.fullmatch(revision):
        return revision
    require_extra()
    if (config := _downloaded(name, revision, "config.json")) is None:
        raise ConfigError(f"model.id={name}: has no config.json; choose a model of the transformers library")
    return config.parent.name


def _downloaded(name: str, revision: str | None, file: str) -> Path | None:
    from huggingface_hub import constants, errors, hf_hub_download

    given, local = f"model.id={name}", "or give the folder of a model"
    try:
        with _quiet():
            return Path(hf_hub_download(name, file, revision=revision))
    except errors.RemoteEntryNotFoundError:
        return None
    except errors.GatedRepoError:
        raise ConfigError(f"{given}: is gated; accept its terms on the hub, and run `hf auth login`") from None
    except errors.RevisionNotFoundError:
        raise ConfigError(f"model.revision={revision}: {name} has no such branch, tag or commit") from None
    except errors.RepositoryNotFoundError, errors.HFValidationError:
        raise ConfigError(f"{given}: no such model; write OWNER/NAME, run `hf auth login`, {local}") from None
    except Exception as error:  # the hub's HTTP client has errors of its own
        if isinstance(error, OSError) and error.errno and error.filename:
            raise ConfigError(f"{given}: {unwritten(error)} with HF_HOME") from None
        if isinstance(error, errors.HfHubHTTPError) and error.response.status_code == HTTPStatus.UNAUTHORIZED:
            remedy = "run `hf auth login`, and renew or unset HF_TOKEN"
            raise ConfigError(f"{given}: the hub refuses the token, which may have expired; {remedy}") from None
        why = "HF_HUB_OFFLINE is set" if constants.HF_HUB_OFFLINE else reason(error.__cause__ or error)
        told = f"{file} is not cached, and {constants.ENDPOINT} does not serve it ({why})"
        raise ConfigError(f"{given}: {told}; check the name and the connection, {local}") from None


@contextmanager
def _quiet() -> Iterator[None]:
    """Leave out the hub's notes on retries and tokens; its progress bars stay."""
    logger = logging.getLogger("huggingface_hub")
    before = logger.level
    logger.setLevel(logging.ERROR)
    try:
        yield
    finally:
        logger.setLevel(before)
