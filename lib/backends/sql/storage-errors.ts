// Recognizes the errors of a database that cannot write to its disk.

export interface StorageFault {
  /** Continues "because". */
  readonly reason: string;
  readonly mend: string;
}

const FULL: StorageFault = {
  reason: 'its disk is full, or it has reached a quota or a size limit',
  mend: 'free space on that disk, or raise the limit',
};

/** SQLite reports a quota and a limit on the size of files as any other failed write. */
const UNWRITABLE: StorageFault = {
  reason: 'it could not write to its disk',
  mend: 'check the free space and the health of that disk, any quota, and the limit on the size of files',
};

const READ_ONLY_FILE: StorageFault = {
  reason: 'its file is read-only',
  mend: 'check the permissions of the file and its folder, and how they are mounted',
};

/** PostgreSQL's disk_full, and MySQL's full disk, table, tablespace and undo tablespace. */
const FULL_CODES: readonly unknown[] = ['53100', 'SQLITE_FULL', 1021, 1114, 3675, 3019];

/** Other codes, such as that of a failed commit, quote the operating system. */
const FULL_TEXT =
  /No space left on device|Disk quota exceeded|File too large|database or disk is full|\berror 28\b/;

/** Returns why the database could not write, or undefined if a driver's error has another cause. */
export function storageFaultOf(error: unknown): StorageFault | undefined {
  const { code, errno, errcode, message } = Object(error);
  if (FULL_CODES.includes(code) || FULL_CODES.includes(errno) || FULL_TEXT.test(message)) return FULL;
  // node:sqlite has the number of a result code instead of its name.
  if (String(code).startsWith('SQLITE_IOERR') || (errcode & 0xff) === 10 || code === '58030')
    return UNWRITABLE;
  return /readonly database/.test(message) ? READ_ONLY_FILE : undefined;
}
