"""Writes `cluster.toml`, which people read too. `quorate.folders.folder` reads it."""

from __future__ import annotations

import base64
from collections.abc import Mapping

import msgspec
import tomli_w

from quorate import features
from quorate.config import NEWER_SWITCHES, SETTING_COMMENTS, ClusterConfiguration, shared_settings, stated_settings


def render_configuration(configuration: ClusterConfiguration) -> str:
    """Return the text of `cluster.toml`, with explanatory comments."""
    lines = [
        "# A Quorate cluster: who its members are and how it behaves. This file is equal at every member.",
        tomli_w.dumps({"format": configuration.format}),
        "\n# What signatures and MACs are bound to. The incarnation is new whenever the cluster starts anew.",
        tomli_w.dumps({"cluster_id": configuration.cluster_id, "incarnation": configuration.incarnation}),
        tomli_w.dumps({"restored": configuration.restored}),
        *_render_state_format(configuration),
        *_render_chain(configuration),
        *_render_founding(configuration),
        *_render_founded_with(configuration),
        '\n# What is replicated: "redis", "counter", "quorate.files", or "module:Class".',
        tomli_w.dumps({"service": configuration.service}),
        *([tomli_w.dumps({"class_version": configuration.class_version})] if configuration.class_version else []),
        "\n# One value for the whole cluster. `quorate settings --help` says how to change them.",
        "[settings]\n",
    ]
    for name, value in _settings_in_file(configuration).items():
        comment = f"  # {SETTING_COMMENTS[name]}" if name in SETTING_COMMENTS else ""
        lines.append(tomli_w.dumps({name: value}).rstrip() + comment)
    for replica_id, member in enumerate(configuration.replicas):
        lines.append(f"\n[[replicas]]  # replica {replica_id}\n")
        lines.append(tomli_w.dumps(msgspec.to_builtins(member)))
    for client in configuration.clients:
        lines.append("\n[[clients]]  # from the beginning; who is let in later stands in the replicated access table\n")
        lines.append(tomli_w.dumps(client.stated()))
    if configuration.beginning is not None:
        lines.append("\n# The restored state that it begins with, and who of the old cluster has signed for that.")
        lines.append(tomli_w.dumps({"beginning": msgspec.to_builtins(configuration.beginning)}))
        lines.append("\n" + tomli_w.dumps({"endorsements": configuration.endorsements}))
    return "".join(line if line.endswith("\n") else line + "\n" for line in lines)


def _settings_in_file(configuration: ClusterConfiguration) -> Mapping[str, object]:
    """Return the settings to write to `cluster.toml`.

    While older releases can still open the cluster, settings unknown to them are omitted if at their default.
    """
    if (state_format := configuration.state_format) < features.ALL_SETTINGS_IN_FILE:
        return stated_settings(configuration.settings)
    values, used = msgspec.structs.asdict(configuration.settings), shared_settings(configuration.settings)
    return {name: values[name] for name in values if name in used or state_format >= NEWER_SWITCHES.get(name, 0)}


def _render_state_format(configuration: ClusterConfiguration) -> list[str]:
    """Render the `state_format` line. File format 1 has none, and implies state format 1."""
    if configuration.format == 1:
        return []
    return [
        "\n# The format of the replicated state that the cluster begins with.",
        tomli_w.dumps({"state_format": configuration.state_format}),
    ]


def _render_chain(configuration: ClusterConfiguration) -> list[str]:
    if not configuration.chain:
        return []
    return [
        f"\n# The signed changes up to configuration {configuration.number}. Each member writes this file anew",
        "# after a change of members or settings. The signatures may differ from member to member.",
        tomli_w.dumps({"chain": [base64.b64encode(transition).decode() for transition in configuration.chain]}),
    ]


def _render_founding(configuration: ClusterConfiguration) -> list[str]:
    if configuration.has_dealer and configuration.approvals == 1:
        return []
    return [
        "\n# How many administrators have to approve a change at first, and whether one party made all keys.",
        tomli_w.dumps({"approvals": configuration.approvals, "has_dealer": configuration.has_dealer}),
    ]


def _render_founded_with(configuration: ClusterConfiguration) -> list[str]:
    if not configuration.founded_with:
        return []
    return [
        "\n# The replicas and settings before the first change, for those who join late.",
        tomli_w.dumps({"founded_with": base64.b64encode(configuration.founded_with).decode()}),
    ]
