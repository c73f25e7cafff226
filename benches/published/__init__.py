"""The parts of the script `benches/figures`."""
