//! Writes an interval log for HdrHistogram's tools: a line for each second and kind of request.

use std::error::Error;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, SystemTime};

use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};

use crate::host;
use crate::judge::measure::Interval;
use crate::report::upgrade::OPS;
use crate::units::Nanos;

const COMMENT: &[u8] = b"#latencies of all requests from their due time, in microseconds\n";

pub(crate) struct HistogramLog {
    file: File,
    /// Start time of the first logged interval. `None` until the log's header is written.
    began: Option<Nanos>,
}

impl HistogramLog {
    pub(crate) fn create(path: &Path) -> Result<Self, String> {
        // Write the comment line right away, so that a full disk is reported before the run starts.
        let file = File::create(path).and_then(|mut file| file.write_all(COMMENT).map(|()| file));
        let file = file.map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Self { file, began: None })
    }

    /// Appends the latency histograms of the one-second interval that began at `from`.
    pub(crate) fn append(&mut self, from: Nanos, interval: &Interval) -> Result<(), String> {
        self.write(from, interval)
            .map_err(|error| format!("--hlog: {error}"))
    }

    pub(crate) fn comment(&mut self, text: &str) -> Result<(), String> {
        writeln!(self.file, "#{text}").map_err(|error| format!("--hlog: {error}"))
    }

    fn write(&mut self, from: Nanos, interval: &Interval) -> Result<(), Box<dyn Error>> {
        let mut builder = IntervalLogWriterBuilder::new();
        builder.with_max_value_divisor(1000.0);
        let began = *self.began.get_or_insert_with(|| {
            let time = SystemTime::now() - Duration::from_nanos(host::now().saturating_sub(from));
            builder.with_start_time(time).with_base_time(time);
            from
        });
        let mut serializer = V2DeflateSerializer::new();
        let mut writer = builder.begin_log_with(&mut self.file, &mut serializer)?;
        let (at, length) = (Duration::from_nanos(from - began), Duration::from_secs(1));
        for (name, op) in OPS {
            if let Some(of) = interval.ops.get(&op).filter(|of| !of.from_due.0.is_empty()) {
                writer.write_histogram(
                    &of.from_due.0,
                    at,
                    length,
                    Tag::new(&name.replace(' ', "-")),
                )?;
            }
        }
        Ok(())
    }
}
