import { Injectable } from '@nestjs/common';
import { MikroORM } from '@mikro-orm/core';
import { Registration } from '../registrations/registration.entity.js';

const MAX_EXAMPLES = 20;

export interface Duplicates {
  readonly pairs: number;
  /** The registration ids of the first pairs. */
  readonly examples: readonly (readonly [number, number])[];
}

/** Finds registrations whose addresses differ by a typo. It compares all pairs, so thousands of rows block the event loop. */
@Injectable()
export class DuplicateFinder {
  constructor(private readonly orm: MikroORM) {}

  async find(): Promise<Duplicates> {
    const registrations = await this.orm.em.fork().findAll(Registration, { orderBy: { id: 'asc' } });
    const examples: [number, number][] = [];
    let pairs = 0;
    for (const [index, first] of registrations.entries()) {
      for (const second of registrations.slice(index + 1)) {
        if (!differByTypoAtMost(first.email.toLowerCase(), second.email.toLowerCase())) continue;
        pairs += 1;
        if (pairs <= MAX_EXAMPLES) examples.push([first.id, second.id]);
      }
    }
    return { pairs, examples };
  }
}

/** A typo is one wrong, extra or missing character. */
function differByTypoAtMost(a: string, b: string): boolean {
  let at = 0;
  while (at < a.length && a[at] === b[at]) at += 1;
  const [restOfA, restOfB] = [a.slice(at + 1), b.slice(at + 1)];
  return restOfA === restOfB || restOfA === b.slice(at) || restOfB === a.slice(at);
}
