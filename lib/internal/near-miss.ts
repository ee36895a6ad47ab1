/** The known word that was probably meant: at most `maxEdits` letters wrong, missing, added or swapped. */
export function nearMiss(word: string, known: Iterable<string>, maxEdits = 2): string | null {
  let best: string | null = null;
  let least = maxEdits + 1;
  for (const candidate of known) {
    const distance = editDistance(word, candidate, least);
    if (distance > 0 && distance < least && distance < candidate.length / 2) {
      best = candidate;
      least = distance;
    }
  }
  return best;
}

/** Returns " Did you mean …?" for the end of a message, or an empty string when no known word is near. */
export function didYouMean(word: string, known: Iterable<string>, prefix = ''): string {
  const meant = nearestName(word, [...known]);
  return meant === null ? '' : ` Did you mean ${prefix}${meant}?`;
}

/** Counts the letters that are wrong, missing, added or swapped, and stops counting at `most`. */
function editDistance(a: string, b: string, most: number): number {
  if (a === b || most === 0) return 0;
  if (a[0] === b[0]) return editDistance(a.slice(1), b.slice(1), most);
  const after = (inA: number, inB: number): number => 1 + editDistance(a.slice(inA), b.slice(inB), most - 1);
  const isSwapped = a[0] === b[1] && a[1] === b[0];
  return Math.min(after(1, 1), after(1, 0), after(0, 1), isSwapped ? after(2, 2) : most);
}

/** Finds a misspelled name, or one that has the wrong case or a word too few or too many, as `lease` or `keyPrefix`. */
function nearestName(key: string, known: readonly string[]): string | null {
  const plain = (name: string): string => name.toLowerCase().replaceAll(/[-_]/g, '');
  const contains = (whole: string, part: string): boolean =>
    part.length > 2 && plain(whole).includes(plain(part));
  const byLength = known.toSorted(
    (a, b) => Math.abs(a.length - key.length) - Math.abs(b.length - key.length),
  );
  return nearMiss(key, known) ?? byLength.find((name) => contains(name, key) || contains(key, name)) ?? null;
}
