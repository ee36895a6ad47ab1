import { randomUUID } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { Handle, Job, Queue } from '@kinetis/nestjs-queue';

export abstract class Files {
  abstract put(key: string, content: string): Promise<void>;
  abstract get(key: string): Promise<string>;
}

export abstract class Products {
  abstract upsertFromCsv(csv: string): Promise<void>;
}

@Job({ queue: 'imports', maxAttempts: 3, backoff: 60 })
export class ImportCatalog {
  constructor(readonly key: string) {}

  @Handle()
  async handle(files: Files, products: Products): Promise<void> {
    await products.upsertFromCsv(await files.get(this.key));
  }
}

@Injectable()
export class CatalogUploads {
  constructor(
    private readonly files: Files,
    private readonly queue: Queue,
  ) {}

  async accept(csv: string): Promise<void> {
    const key = `catalogs/${randomUUID()}.csv`;
    await this.files.put(key, csv);
    await this.queue.push(new ImportCatalog(key));
  }
}
