"""The code of benches/figures, which compares this server with other NameServers."""
