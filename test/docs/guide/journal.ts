import { Injectable } from '@nestjs/common';

/** Records what the examples did, for the tests to check. */
@Injectable()
export class Journal {
  readonly lines: string[] = [];

  write(line: string): void {
    this.lines.push(line);
  }
}
