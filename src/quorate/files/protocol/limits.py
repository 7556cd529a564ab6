"""The limits of the file service. Results depend on them, so they are the same at every replica."""

from typing import Final

NAME_BYTES_MAX: Final = 255
TARGET_BYTES_MAX: Final = 4095
"""The longest target of a symbolic link."""
FILE_BYTES_MAX: Final = 2**63 - 1
LINKS_MAX: Final = 65000
"""Maximum number of hard links to a file. It does not limit the number of subdirectories."""
DEPTH_MAX: Final = 2048
"""Maximum number of ancestors that a rename checks for a cycle."""
TRANSFER_BYTES_MAX: Final = 1 << 20
"""Maximum size of one read or write."""
SMALL_READ_BYTES: Final = 64 << 10
"""Largest read that takes one round trip. Larger reads take two."""
ALLOCATION_BYTES_MAX: Final = 64 << 10
"""Maximum size of one `Allocate`, which keeps its cost within that of a short write."""
BLOCKS_MAX: Final = 3
"""Maximum number of blocks per `ReadBlocks`. Four would not fit into the reply to a READ (RO-8)."""
ENTRIES_MAX: Final = 1024
"""Maximum number of entries per listing."""
CLAIMS_LISTED_MAX: Final = 128
"""Maximum number of files that one `ListClaims` examines."""
XATTR_BYTES_MAX: Final = 60 << 10
"""Maximum total size of the names and values of a file's extended attributes."""
XATTRS_MAX: Final = 256
GROUPS_MAX: Final = 1024
STEPS_MAX: Final = 16
"""Maximum number of operations in `Call.after`."""
TOKEN_BYTES_MAX: Final = 64

VOLUMES_MAX: Final = 512
VOLUME_NAME_BYTES_MAX: Final = 64
UNIT_BYTES: Final = 4096
"""Allocation unit for quota accounting."""

LEASES_MAX: Final = 1024
LEASES_OF_A_CLIENT_MAX: Final = 256
LEASE_SECONDS_MAX: Final = 600
CLAIMS_OF_A_LEASE_MAX: Final = 4096
"""Maximum number of holds plus locks per lease."""
LOCKS_OF_A_FILE_MAX: Final = 1024

DELEGATION_SECONDS: Final = 10
DELEGATIONS_OF_A_VOLUME_MAX: Final = 64
RETURNED_LOCKS_MAX: Final = 32
