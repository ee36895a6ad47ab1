// The contents of the payloads. Each function returns one of about `bytes` as JSON in UTF-8.
import { spread } from '../support/spread.mjs';

/** Joins the pieces, so that the result is a flat string, as one that was read from a request is. */
function textOf(bytes, pieceAt) {
  const pieces = [];
  for (let length = 0; length < bytes; length += Buffer.byteLength(JSON.stringify(pieces.at(-1))) - 2)
    pieces.push(pieceAt(pieces.length));
  return pieces.join('');
}

const amountAt = (index) => Math.round(spread(index, 100, 90_000)) / 100;

function recordsOf(bytes) {
  const records = [];
  for (let length = 0; length < bytes; length += JSON.stringify(records.at(-1)).length + 1) {
    const id = records.length;
    records.push({
      id,
      name: `Customer ${id}`,
      email: `customer${id}@example.com`,
      amount: amountAt(id),
      isActive: id % 3 > 0,
      tags: ['retail', 'eu'],
    });
  }
  return records;
}

export const SHAPES = {
  /** A file in base64, which needs no escapes. */
  string: (bytes) =>
    textOf(bytes, (index) => Buffer.from(`${amountAt(index)}`.padEnd(12)).toString('base64')),
  /** A mail in HTML, with quotes, line breaks and characters of up to four bytes. */
  unicode: (bytes) =>
    textOf(
      bytes,
      (index) => `<p class="row">Größe ${index}: счёт оплачен, 請求書 ${amountAt(index)} € 🎉</p>\n`,
    ),
  /** The rows of an import. */
  records: recordsOf,
};
