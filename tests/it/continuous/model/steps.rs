//! What a history consists of, and how a seed draws one.
//!
//! Any step can be left out. One that has then lost its meaning, such as the refresh of a missing aggregate, is passed over.

use super::buckets::{Bucket, DRAWN, Hour, Window};
use dice::Dice;

pub const METERS: i64 = 3;
/// Each reading is inserted so many times, because an aggregate with fewer rows in a group is not used automatically.
pub const COPIES: i64 = 4;
const STEPS: usize = 12;

const BUCKETS: [Bucket; 10] = [
    Bucket::Hours(6),
    Bucket::Hours(6),
    Bucket::Hours(24),
    Bucket::Hours(24),
    Bucket::Hours(35),
    Bucket::Hours(72),
    Bucket::Shifted,
    Bucket::BerlinDay,
    Bucket::Month,
    Bucket::BerlinMonth,
];

/// The copies of a reading, or a row of an aggregate, whose time is the start of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub hour: Hour,
    pub key: i64,
    pub count: i64,
    pub total: i64,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct Condition {
    pub window: Window,
    pub key: Option<i64>,
}

impl Condition {
    pub fn holds_for(self, row: &Row) -> bool {
        self.window.contains(row.hour) && self.key.is_none_or(|key| key == row.key)
    }
}

/// A row of the joined table.
#[derive(Debug, Clone, Copy)]
pub struct Tariff {
    pub customer: i64,
    pub price: i64,
}

/// How an aggregate computes its total.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Total {
    Sum,
    /// It joins the tariffs, and groups by their customer.
    Joined,
    /// It multiplies the sum by a stable function, which reads the tariffs.
    RatedSum,
    /// It multiplies each value by that function, and so cannot have partials.
    RatedValues,
}

#[derive(Debug, Clone, Copy)]
pub struct Definition {
    /// The aggregate that it reads instead of the hypertable, which has a lower number.
    pub lower: Option<usize>,
    pub bucket: Bucket,
    pub total: Total,
    pub materialized_only: bool,
}

impl Definition {
    pub fn is_live(self) -> bool {
        self.total == Total::Sum && !self.materialized_only
    }
}

/// Something that happens to the servers, and must not change any aggregate.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Event {
    /// The only server is killed, or the leader of three.
    Crash,
    /// The history goes on in a database that is restored from a backup.
    Restore,
    /// The history goes on in a database that is loaded from the output of `pg_dump`.
    Dump,
}

#[derive(Debug, Clone)]
pub enum Step {
    Insert(Vec<Row>),
    /// Raises the values by one, and moves the rows by so many hours.
    Update(Condition, i64),
    Delete(Condition),
    MergeDelete(Condition),
    /// Deletes the readings of a meter through their foreign key.
    Cascade(i64),
    Truncate,
    DropChunks(Window),
    /// Runs a retention policy that drops the chunks before this time.
    Retention(Hour),
    Compress,
    /// Replaces or deletes the tariff of a meter.
    Reprice(i64, Option<Tariff>),
    /// A statement that names the aggregate with this number.
    On(usize, Action),
    Begin,
    Commit,
    Rollback,
    Event(Event),
}

#[derive(Debug, Clone)]
pub enum Action {
    Create {
        definition: Definition,
        with_data: bool,
    },
    Refresh {
        window: Window,
        force: bool,
    },
    /// Replaces its refresh policies. They run only when a step says so.
    Schedule(Vec<Window>),
    RunPolicies,
    Delete {
        condition: Condition,
        names_hidden_table: bool,
    },
    Truncate,
    /// Drops its own chunks before this time.
    DropChunks(Hour),
    /// Gives the bucket of this row no other row, as an import does for a period whose chunks were dropped.
    Import(Row),
}

impl Step {
    pub fn can_be_in_transaction(&self) -> bool {
        !matches!(
            self,
            Step::Begin
                | Step::Event(_)
                | Step::Retention(_)
                | Step::Compress
                | Step::On(_, Action::Create { .. } | Action::Schedule(_) | Action::RunPolicies | Action::Import(_))
        )
    }
}

#[derive(Debug, Clone)]
pub struct History {
    pub chunk_hours: i64,
    pub has_space_column: bool,
    pub steps: Vec<Step>,
}

impl History {
    /// If there are `events`, one or two of them happen.
    pub fn draw(seed: u64, events: &[Event]) -> History {
        let mut draw = Draw { dice: Dice::new(seed), definitions: Vec::new(), steps: Vec::new() };
        let (chunk_hours, has_space_column) = (draw.dice.pick(&[12, 24, 24, 48]), draw.dice.percent(20));
        let rows = draw.rows(10);
        draw.steps.push(Step::Insert(rows));
        for _ in 0..draw.dice.pick(&[1, 1, 2, 2, 2, 3]) {
            draw.create();
        }
        let moments = [draw.dice.between(3..STEPS), draw.dice.between(3..2 * STEPS)];
        let mut count = 0;
        while count < STEPS {
            let before = count;
            count += if draw.dice.percent(7) { draw.transaction() } else { draw.single() };
            if !events.is_empty() && moments.iter().any(|moment| (before..count).contains(moment)) {
                draw.steps.push(Step::Event(draw.dice.pick(events)));
            }
        }
        // A last refresh shows what each aggregate has taken for changed.
        for view in 0..draw.definitions.len() {
            draw.steps.push(Step::On(view, Action::Refresh { window: Window::default(), force: false }));
        }
        History { chunk_hours, has_space_column, steps: draw.steps }
    }
}

struct Draw {
    dice: Dice,
    definitions: Vec<Definition>,
    steps: Vec<Step>,
}

impl Draw {
    fn create(&mut self) {
        let (dice, view) = (&self.dice, self.definitions.len());
        let nestings = self.definitions.iter().enumerate().flat_map(|(lower, definition)| {
            BUCKETS.into_iter().filter(move |it| it.is_made_of(definition.bucket)).map(move |it| (lower, it))
        });
        let definition = match dice.choose(nestings).filter(|_| dice.percent(80)) {
            Some((lower, bucket)) => {
                Definition { lower: Some(lower), bucket, total: Total::Sum, materialized_only: dice.percent(40) }
            }
            None => {
                let other = dice.pick(&[Total::Joined, Total::Joined, Total::RatedSum, Total::RatedValues]);
                let total = if dice.percent(60) { Total::Sum } else { other };
                Definition { lower: None, bucket: dice.pick(&BUCKETS), total, materialized_only: dice.percent(35) }
            }
        };
        self.definitions.push(definition);
        self.steps.push(Step::On(view, Action::Create { definition, with_data: self.dice.percent(80) }));
        if self.dice.percent(55) {
            self.steps.push(Step::On(view, self.schedule(definition)));
        }
    }

    /// Returns the number of its statements, as `single` does.
    fn transaction(&mut self) -> usize {
        let commits = self.dice.percent(40);
        // A bucket that is refreshed by the transaction that changed it counts as changed once more, which the model leaves out.
        let fits = |step: &Step| {
            step.can_be_in_transaction() && !(commits && matches!(step, Step::On(_, Action::Refresh { .. })))
        };
        let steps = (0..3).map(|_| self.step()).filter(fits).collect::<Vec<_>>();
        let count = steps.len();
        self.steps.push(Step::Begin);
        self.steps.extend(steps);
        self.steps.push(if commits { Step::Commit } else { Step::Rollback });
        count
    }

    fn single(&mut self) -> usize {
        self.steps.push(self.step());
        1
    }

    fn step(&self) -> Step {
        let (dice, view) = (&self.dice, self.dice.below(self.definitions.len()));
        let (definition, meter) = (self.definitions[view], dice.below(METERS));
        let has_prices = self.definitions.iter().any(|it| it.total != Total::Sum);
        match dice.below(if has_prices { 112 } else { 100 }) {
            0..20 => Step::Insert(self.rows(dice.between(1..5))),
            20..26 => {
                let start = dice.between(DRAWN);
                let window = Window::of(&(start..DRAWN.end.min(start + 30)));
                Step::Update(Condition { window, ..self.condition() }, dice.pick(&[0, 0, -25, 25]))
            }
            26..37 => Step::Delete(self.condition()),
            37..40 => Step::MergeDelete(self.condition()),
            40..43 => Step::Cascade(meter),
            43..46 => Step::Truncate,
            46..55 => {
                let end = self.hour();
                Step::DropChunks(Window { start: dice.percent(20).then_some(end - 60), end: Some(end) })
            }
            55..59 => Step::Retention(self.hour()),
            59..61 => Step::Compress,
            61..64 => {
                let row = self.rows(1)[0];
                Step::On(view, Action::Import(Row { hour: definition.bucket.around(row.hour).start, ..row }))
            }
            64..79 => {
                // A window without a whole bucket is an error.
                let window = Some(self.window()).filter(|it| definition.bucket.all().iter().any(|own| it.covers(own)));
                Step::On(view, Action::Refresh { window: window.unwrap_or_default(), force: dice.percent(30) })
            }
            79..82 => Step::On(view, self.schedule(definition)),
            82..90 => Step::On(view, Action::RunPolicies),
            // The model does not say which buckets of an upper aggregate count as changed, and so would come back.
            90..95 if definition.lower.is_none() || definition.is_live() => {
                Step::On(view, Action::Delete { condition: self.condition(), names_hidden_table: dice.percent(30) })
            }
            90..97 => Step::On(view, Action::Truncate),
            97..100 => Step::On(view, Action::DropChunks(self.hour())),
            // The first meter always has a tariff, so that the function never returns NULL.
            100..103 if meter > 0 => Step::Reprice(meter, None),
            _ => Step::Reprice(meter, Some(Tariff { customer: dice.below(METERS), price: dice.between(2..10) })),
        }
    }

    fn schedule(&self, definition: Definition) -> Action {
        let start = self.dice.percent(85).then(|| self.hour());
        // The window of a policy must be as long as two buckets.
        let bucket = definition.bucket.around(0);
        let shortest = start.map_or(0, |start| start + 2 * (bucket.end - bucket.start));
        let end = Some(shortest + self.dice.below(48)).filter(|end| *end < DRAWN.end && self.dice.percent(60));
        let mut windows = vec![Window { start, end }];
        if let Some(end) = end.filter(|_| definition.lower.is_none() && self.dice.percent(40)) {
            windows.push(Window { start: Some(end + 2), end: None });
        }
        Action::Schedule(if self.dice.percent(5) { Vec::new() } else { windows })
    }

    fn rows(&self, count: usize) -> Vec<Row> {
        let row = |_| {
            let (key, value) = (self.dice.below(METERS), self.dice.between(1..100_i64));
            Row { hour: self.hour(), key, count: COPIES, total: COPIES * value }
        };
        (0..count).map(row).collect()
    }

    fn condition(&self) -> Condition {
        Condition { window: self.window(), key: self.dice.percent(40).then(|| self.dice.below(METERS)) }
    }

    fn window(&self) -> Window {
        let hour = self.hour();
        match self.dice.below(10) {
            0..2 => Window::default(),
            2..5 => Window { start: None, end: Some(hour) },
            5..7 => Window { start: Some(hour), end: None },
            _ => Window::of(&(hour..hour + self.dice.pick(&[12, 24, 48, 80]))),
        }
    }

    /// Many of them are bounds of buckets and chunks.
    fn hour(&self) -> Hour {
        let hour = self.dice.between(DRAWN);
        hour - hour % self.dice.pick(&[1, 1, 6, 24])
    }
}
