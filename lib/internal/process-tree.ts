/**
 * Kills processes, all their descendants, and the members of the process groups that any of them leads. A descendant is
 * found only while its parent lives, so call this before `pids` end. It does nothing on Windows, and never throws.
 *
 * A thread runs the text of this function, so it must not refer to anything else in this file, or declare a function.
 */
export function killProcessTrees(pids: readonly number[]): void {
  if (process.platform === 'win32') return;
  /** Each row has the ids of a process, of its parent and of its group. */
  const rows: string[][] = [];
  try {
    // Small container images have no `ps`, and macOS has no /proc.
    if (process.platform === 'linux') {
      const { readdirSync, readFileSync } = process.getBuiltinModule('node:fs');
      for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
        try {
          const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
          rows.push([pid, ...stat.slice(stat.lastIndexOf(')')).split(' ', 4).slice(2)]);
        } catch {
          // The process has just ended.
        }
      }
    } else {
      const { execFileSync } = process.getBuiltinModule('node:child_process');
      const table = execFileSync('ps', ['-A', '-o', 'pid=', '-o', 'ppid=', '-o', 'pgid='], {
        encoding: 'latin1',
      });
      for (const line of table.split('\n')) rows.push(line.trim().split(/\s+/));
    }
  } catch {
    // Without a list, the groups of `pids` are still killed.
  }
  const found = new Set(pids.map(String));
  for (const pid of found)
    for (const [each = '', parent, group] of rows) if (parent === pid || group === pid) found.add(each);
  // The caller may be one of `pids`, so those come last. A group also has the members that have started since the listing.
  for (const target of [...found].toReversed().flatMap((pid) => [-Number(pid), Number(pid)])) {
    try {
      process.kill(target, 'SIGKILL');
    } catch {
      // The process has ended, or leads no group.
    }
  }
}
