/**
 * Setup file: measures the CPU time of each test file, including its imports and the processes that it starts. Unlike
 * elapsed time, CPU time excludes waiting, and depends little on what else the machine is running.
 */
import { readFileSync } from 'node:fs';
import { afterAll } from 'vitest';

/** Sums utime, stime, cutime and cstime (see proc_pid_stat(5)), which Linux reports in hundredths of a second. */
function readCpuTicks(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0);
}

if (process.platform === 'linux') {
  const startTicks = readCpuTicks();
  // oxlint-disable-next-line no-empty-pattern -- vitest requires the first parameter to be a pattern
  afterAll(({}, file) => {
    file.meta.cpuSeconds = (readCpuTicks() - startTicks) / 100;
  });
}
