//! The documents of the benchmarks of everyday requests. Each is computed from its number, so all
//! engines store the same ones.

use serde::{Deserialize, Serialize};

/// How many of the stored people have the same `team`.
pub const TEAM_SIZE: u64 = 50;
/// How many different endings the names have.
const NAME_ENDINGS: u64 = 1_000;
/// About how much JSON a person has without the text of `about`.
const FIELDS_BYTES: usize = 230;
const BATCH: u64 = 1_000;

const NAMES: [&str; 5] =
    ["Ada Lovelace", "Grace Hopper", "Alan Turing", "Edsger Dijkstra", "Barbara Liskov"];
const CITIES: [&str; 7] = ["Oslo", "Lisbon", "Nairobi", "Kyoto", "Lima", "Toronto", "Perth"];
const WORDS: [&str; 16] = [
    "chess", "rowing", "jazz", "baking", "maps", "trains", "poetry", "gardens", "films", "hiking",
    "piano", "history", "birds", "sailing", "pottery", "stars",
];

/// What every engine decodes its documents into.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    #[serde(rename = "_id")]
    pub id: String,
    pub name: String,
    /// No two people have the same.
    pub email: String,
    pub team: i64,
    /// No two people have the same. It is below 2³².
    pub score: i64,
    pub age: i32,
    pub active: bool,
    pub visits: i64,
    pub tags: Vec<String>,
    pub address: Address,
    pub about: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub city: String,
    pub street: String,
}

/// The people with the numbers below `stored` are loaded. Higher numbers are for inserts.
#[derive(Clone, Copy, Debug)]
pub struct People {
    pub stored: u64,
    /// About how much JSON each has.
    pub json_bytes: usize,
}

impl People {
    pub fn person(self, number: u64) -> Person {
        let mut state = number;
        let mut word = || {
            state = state.wrapping_add(1).wrapping_mul(6_364_136_223_846_793_005);
            WORDS[(state >> 60) as usize]
        };

        let about_bytes = self.json_bytes - FIELDS_BYTES;
        let mut about = String::with_capacity(self.json_bytes);
        while about.len() < about_bytes {
            about.extend([word(), " "]);
        }
        about.truncate(about_bytes);

        let city = CITIES[number as usize % CITIES.len()].to_owned();
        Person {
            id: People::id(number),
            name: NAMES[number as usize % NAMES.len()].to_owned() + &People::name_ending(number),
            email: People::email(number),
            team: self.team(number),
            score: People::score(number),
            age: 18 + (number % 61) as i32,
            active: !number.is_multiple_of(3),
            visits: 0,
            tags: vec![word().to_owned(), word().to_owned()],
            address: Address { city, street: format!("{} Mill Road", 1 + number % 97) },
            about,
        }
    }

    /// All stored people, in the order of their ids.
    pub fn batches(self) -> impl Iterator<Item = Vec<Person>> {
        (0..self.stored).step_by(BATCH as usize).map(move |first| {
            (first..self.stored.min(first + BATCH)).map(|number| self.person(number)).collect()
        })
    }

    /// The number of the stored person that a call asks for. Calls that follow each other get
    /// numbers that are far apart. The factor is prime, so no number repeats before all were used.
    pub fn asked_in(self, call: u64) -> u64 {
        call % self.stored * 2_654_435_761 % self.stored
    }

    pub fn team(self, number: u64) -> i64 {
        (number % (self.stored / TEAM_SIZE)) as i64
    }

    pub fn id(number: u64) -> String {
        format!("p{number:07}")
    }

    pub fn name_ending(number: u64) -> String {
        format!(" {:03}", number % NAME_ENDINGS)
    }

    // An odd factor permutes the 32-bit numbers, so each index has an order of its own.
    pub fn email(number: u64) -> String {
        format!("{:08x}@example.org", (number as u32).wrapping_mul(0x85eb_ca6b))
    }

    pub fn score(number: u64) -> i64 {
        (number as u32).wrapping_mul(0x9e37_79b1).into()
    }
}
