import { Handle, Job } from '@kinetis/nestjs-queue';
import { DuplicateFinder, type Duplicates } from './duplicate-finder.js';

/** It runs in a child process, so the worker keeps sending mail. The timeout and the memory limit end only that process. */
@Job({ queue: 'duplicates', isolated: { maxMemoryMb: 512 }, timeoutSeconds: 300 })
export class FindDuplicates {
  @Handle()
  handle(finder: DuplicateFinder): Promise<Duplicates> {
    return finder.find();
  }
}
