"""The operating system: portable system calls, durable files, and starting Quorate in another process."""
