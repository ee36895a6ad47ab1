import { createReadStream } from 'node:fs';
import { pipeline } from 'node:stream';
import { FailJobException } from '@kinetis/nestjs-queue';
import { CsvError, type Options, parse } from 'csv-parse';

/** `row` is the number that a spreadsheet shows, and `bytes` says how much of the file was read. */
export type Row = { row: number; bytes: number } & ({ email: string; name: string } | { problem: string });

/** Yields the rows after the row `after`, except blank ones. */
export async function* readCustomers(path: string, after: number): AsyncGenerator<Row> {
  const header = await findHeader(path);
  let row = 0;
  try {
    const parser = open(path, header.delimiter);
    for await (const record of parser) {
      row += 1;
      if (row <= Math.max(after, header.row)) continue;
      const cells = (record as string[]).map((cell) => cell.trim());
      if (cells.some(Boolean)) yield { row, bytes: parser.info.bytes, ...customerIn(cells, header.columns) };
    }
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    throw new FailJobException(`Row ${Number(error.records) + 1} is not valid CSV. Check its quotes.`);
  }
}

function customerIn(cells: string[], columns: string[]) {
  const email = cells[columns.indexOf('email')]?.toLowerCase() ?? '';
  const name = cells[columns.indexOf('name')] ?? '';
  if (cells.slice(columns.length).some(Boolean)) return { problem: 'It has more cells than the header.' };
  if ((email + name).includes('\uFFFD')) return { problem: 'It is not UTF-8. Save the file as CSV UTF-8.' };
  if (/\p{Cc}/u.test(email + name)) return { problem: 'It has a line break or a control character.' };
  if (email.length > 254 || !/^[^\s@]+@[^\s@]+$/.test(email)) return { problem: 'The email is invalid.' };
  return name === '' ? { problem: 'The name is missing.' } : { email, name };
}

/** The right delimiter is the one that splits an early row into the expected columns. */
async function findHeader(path: string) {
  for (const delimiter of [',', ';', '\t']) {
    let row = 0;
    for await (const record of open(path, delimiter, { to: 20, skip_records_with_error: true })) {
      row += 1;
      const columns = (record as string[]).map((cell) => cell.trim().toLowerCase());
      if (columns.includes('email') && columns.includes('name')) return { delimiter, row, columns };
    }
  }
  throw new FailJobException('None of the first 20 rows has the columns "email" and "name".');
}

function open(path: string, delimiter: string, options: Options = {}) {
  const parser = parse({
    delimiter,
    bom: true,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    relax_quotes: true,
    max_record_size: 100_000, // An unclosed quote must not load the rest of the file.
    ...options,
  });
  // The loop over the parser gets the errors of both streams.
  return pipeline(createReadStream(path), parser, () => {});
}
