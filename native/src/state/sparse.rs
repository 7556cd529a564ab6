//! An array of which most places may be empty.

const GROUP_BITS: u32 = 2;
const GROUP: usize = 1 << GROUP_BITS;
const WORD: usize = u64::BITS as usize;

/// Places are allocated in groups, when the first of a group is filled. The order is that of the numbers.
pub struct Sparse<T> {
    groups: Vec<Option<Box<[Option<T>; GROUP]>>>,
    /// A bit for each place that may be filled.
    used: Vec<u64>,
    places: u64,
}

impl<T> Sparse<T> {
    /// An array whose numbers are less than `places`. It allocates nothing yet.
    pub fn new(places: u64) -> Self {
        Sparse { groups: Vec::new(), used: Vec::new(), places }
    }

    pub fn get(&self, number: u32) -> Option<&T> {
        let (group, place) = split(number);
        self.groups.get(group)?.as_ref()?[place].as_ref()
    }

    pub fn get_mut(&mut self, number: u32) -> Option<&mut T> {
        let (group, place) = split(number);
        self.groups.get_mut(group)?.as_mut()?[place].as_mut()
    }

    /// Empties a place.
    pub fn take(&mut self, number: u32) -> Option<T> {
        let taken = self.place(number).take();
        self.used[number as usize / WORD] &= !(1 << (number as usize % WORD));
        taken
    }

    /// The place with this number, to be filled or changed.
    pub fn place(&mut self, number: u32) -> &mut Option<T> {
        let (group, place) = split(number);
        if self.groups.is_empty() {
            self.groups.resize_with(self.places.div_ceil(GROUP as u64) as usize, || None);
            self.used.resize(self.places.div_ceil(WORD as u64) as usize, 0);
        }
        self.used[number as usize / WORD] |= 1 << (number as usize % WORD);
        &mut self.groups[group].get_or_insert_with(|| Box::new([const { None }; GROUP]))[place]
    }

    /// Everything, with its numbers.
    pub fn take_all(self) -> impl Iterator<Item = (u32, T)> {
        let groups = self.groups.into_iter().enumerate().filter_map(|(number, group)| Some((number, group?)));
        groups.flat_map(|(group, places)| {
            let numbered = places.into_iter().enumerate();
            numbered.filter_map(move |(place, value)| Some(((group * GROUP + place) as u32, value?)))
        })
    }

    /// What is at `first` and behind it, in order, with its numbers. It passes over 64 empty places at a time.
    pub fn from(&self, first: u32) -> impl Iterator<Item = (u32, &T)> + '_ {
        let words = self.used.iter().enumerate().skip(first as usize / WORD).filter(|(_, bits)| **bits != 0);
        let numbers = words.flat_map(|(word, bits)| {
            (0..WORD).filter(move |bit| bits >> bit & 1 == 1).map(move |bit| (word * WORD + bit) as u32)
        });
        numbers.skip_while(move |number| *number < first).filter_map(|number| Some((number, self.get(number)?)))
    }
}

fn split(number: u32) -> (usize, usize) {
    ((number >> GROUP_BITS) as usize, number as usize % GROUP)
}
