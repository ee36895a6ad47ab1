import { readFileSync, writeFileSync } from 'node:fs';
import { brotliCompressSync } from 'node:zlib';
import { Injectable, Module } from '@nestjs/common';
import { Handle, Job, provideJobs } from '@kinetis/nestjs-queue';

@Injectable()
export class Archives {
  compress(path: string): void {
    writeFileSync(`${path}.br`, brotliCompressSync(readFileSync(path)));
  }
}

@Job({ queue: 'archives', isolated: { maxMemoryMb: 1024 }, timeoutSeconds: 300, maxAttempts: 3, backoff: 60 })
export class CompressFile {
  constructor(readonly path: string) {}

  @Handle()
  handle(archives: Archives): void {
    archives.compress(this.path);
  }
}

@Module({ providers: [Archives, ...provideJobs(CompressFile)] })
export class ArchivesModule {}
