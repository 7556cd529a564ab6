"""The operating system: portable system calls, durable files, threads, and starting Quorate in another process."""
