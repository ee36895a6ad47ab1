const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

/** The `n`th of a series of numbers that fill a range evenly, and are the same in every run. */
export const spread = (n, from, to) => from + ((n * GOLDEN_RATIO) % 1) * (to - from);
