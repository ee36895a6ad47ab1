// @module-tag no-server
import { expect, test } from 'vitest';
import manifest from '../../package.json' with { type: 'json' };
import { RELEASED_COMMITS } from '../compat/releases.mjs';
import { matches, type Page, pages } from './pages.js';

const guides = pages.filter(({ path }) => /^docs\/(guides|recipes)\//.test(path));

function mentions(pattern: RegExp, within: readonly Page[]): string[] {
  expect(within).not.toEqual([]);
  return within.flatMap(({ path, text }) => matches(text, pattern).map((found) => `${path}: ${found}`));
}

test('no guide or recipe mentions an old version, which belongs in the upgrade guide', () => {
  const old = Object.keys(RELEASED_COMMITS).filter((version) => version !== manifest.version);
  const versions = old.join('|').replaceAll('.', '\\.');
  expect(mentions(new RegExp(`(?<![\\d.])(${versions})(?!\\.?\\d)`, 'g'), guides)).toEqual([]);
});

test('no guide or recipe but the outbox guide names RabbitMQ or SQS, which have their own pages', () => {
  const others = guides.filter(({ path }) => path !== 'docs/guides/outbox.md');
  expect(mentions(/\b(RabbitMQ|SQS)\b/gi, others)).toEqual([]);
});
