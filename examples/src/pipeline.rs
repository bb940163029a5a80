//! Sends any amount of text through three stages, each in a task of 128 MB, and counts its lines.
//!
//! ```sh
//! cargo run --release -p meseta-examples --bin pipeline -- 1000 docs/*/*.md
//! ```
//!
//! The first argument is the number of megabytes, for which the files are repeated. Each stage awaits `send`, so the slowest one
//! sets the pace. Drain a host meanwhile: its stages finish their messages, and continue elsewhere.
#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::time::Duration;

use libactor::{ActorRef, CallError, StopReason, actor, message};
use meseta_actors::{ActorTypes, Program};

const TIMEOUT: Duration = Duration::from_secs(60);
const PIECE_BYTES: usize = 100_000;

#[message]
struct TextPiece {
    number: usize,
    text: String,
}

#[message]
struct Lowercaser(ActorRef<LineCounter>);

#[actor]
impl Lowercaser {
    async fn piece(&self, piece: TextPiece) -> Result<(), CallError> {
        self.0.send(TextPiece { text: piece.text.to_lowercase(), ..piece }).await
    }

    fn stopped(&self, reason: StopReason) {
        announce(&reason);
    }
}

#[message]
struct CountedPiece {
    piece: TextPiece,
    lines: usize,
}

#[message]
struct LineCounter(ActorRef<PieceSink>);

#[actor]
impl LineCounter {
    async fn piece(&self, piece: TextPiece) -> Result<(), CallError> {
        self.0.send(CountedPiece { lines: piece.text.lines().count(), piece }).await
    }

    fn stopped(&self, reason: StopReason) {
        announce(&reason);
    }
}

/// The result so far.
#[message(reply = ())]
#[derive(Clone, Default)]
struct TextTotals {
    pieces: usize,
    lines: usize,
    bytes: usize,
    /// Number of pieces that have arrived twice or out of order.
    unexpected: usize,
}

/// Has the state of the pipeline, which it leaves with the owner whenever it moves or ends.
#[message]
struct PieceSink {
    totals: TextTotals,
    store: ActorRef<TotalsStore>,
}

#[actor]
impl PieceSink {
    async fn started(&mut self) -> Result<(), CallError> {
        self.totals = self.store.ask(LoadTotals, TIMEOUT).await?;
        Ok(())
    }

    fn add(&mut self, CountedPiece { piece, lines }: CountedPiece) {
        // After a lost or overtaken piece, the totals stay incomplete.
        if piece.number == self.totals.pieces {
            self.totals.pieces += 1;
            self.totals.lines += lines;
            self.totals.bytes += piece.text.len();
        } else {
            self.totals.unexpected += 1;
        }
    }

    async fn stopped(&self, reason: StopReason) -> Result<(), CallError> {
        announce(&reason);
        if reason.is_orderly() {
            self.store.ask(self.totals.clone(), TIMEOUT).await?;
        }
        Ok(())
    }
}

#[message(reply = TextTotals)]
struct LoadTotals;

#[derive(Default)]
struct TotalsStore(TextTotals);

#[actor]
impl TotalsStore {
    fn save(&mut self, totals: TextTotals) {
        self.0 = totals;
    }

    fn load(&self, _: LoadTotals) -> TextTotals {
        self.0.clone()
    }
}

fn announce(reason: &StopReason) {
    if *reason == StopReason::Moving {
        println!("a stage has moved");
    }
}

#[libactor::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let program =
        Program::start(ActorTypes::of::<Lowercaser>().and::<LineCounter>().and::<PieceSink>()).await?;
    let usage = "usage: pipeline MEGABYTES FILE...";
    let megabytes: usize = std::env::args().nth(1).ok_or(usage)?.parse()?;
    let text = std::env::args().skip(2).map(std::fs::read).collect::<Result<Vec<_>, _>>()?.concat();
    let text = text.repeat(1 + PIECE_BYTES.checked_div(text.len()).ok_or(usage)?);
    let pieces = megabytes * 1_000_000 / PIECE_BYTES;

    let pool = program.pool("pipeline", 3, "cpus:0.3;mem:128").await?;
    let store = program.supervise(TotalsStore::default)?;
    let sink = pool.supervise(PieceSink { totals: TextTotals::default(), store: store.clone() }).await?;
    let counter = pool.supervise(LineCounter(sink)).await?;
    let first = pool.supervise(Lowercaser(counter)).await?;
    for (number, bytes) in text.as_chunks::<PIECE_BYTES>().0.iter().cycle().take(pieces).enumerate() {
        first.send(TextPiece { number, text: String::from_utf8_lossy(bytes).into_owned() }).await?;
        if number % (pieces / 10) == 0 {
            println!("sent {}%", 100 * number / pieces);
        }
    }
    // Each stage finishes its messages before the next one stops.
    pool.stop().await?;
    let totals = store.ask(LoadTotals, TIMEOUT).await?;
    if totals.pieces != pieces {
        return Err(format!("piece {} of {pieces} is missing", totals.pieces).into());
    }
    if totals.unexpected > 0 {
        return Err(format!("{} pieces have arrived twice", totals.unexpected).into());
    }
    println!("all {} MB have arrived in order, with {} lines", totals.bytes / 1_000_000, totals.lines);
    Ok(())
}
