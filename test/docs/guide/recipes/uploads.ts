import { randomUUID } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { defineJob, JobHandler, Queue } from '@kinetis/nestjs-queue';

// Provide this with S3 or another store that all workers reach.
export abstract class Files {
  abstract put(key: string, content: string): Promise<void>;
  abstract get(key: string): Promise<string>;
}

export class ConvertFile extends defineJob<{ key: string }>('convert-file', { maxAttempts: 3 }) {}

@Injectable()
export class Uploads {
  constructor(
    private readonly files: Files,
    private readonly queue: Queue,
  ) {}

  async accept(content: string): Promise<void> {
    const key = randomUUID();
    await this.files.put(key, content);
    await this.queue.push(new ConvertFile({ key }));
  }

  @JobHandler(ConvertFile)
  async convert({ data }: ConvertFile): Promise<void> {
    const content = await this.files.get(data.key);
    await this.files.put(`${data.key}.converted`, content.toUpperCase());
  }
}
