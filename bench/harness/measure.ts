/** Reads resource usage from the kernel: CPU time, memory, and bytes stored and written. Linux only. */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { cpus, loadavg, release, totalmem } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { MiB } from '../../src/common/units.ts';
import { sumBy } from './statistics.ts';

const execFileAsync = promisify(execFile);
const ticksPerSecond = Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' }));

export function getPid({ id, process: child }: Pick<LocalNode, 'id' | 'process'>): number {
  if (child?.pid === undefined) throw new Error(`${id} is not running`);
  return child.pid;
}

export async function timeMs(operation: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await operation();
  return performance.now() - startedMs;
}

/** Returns a function that reports the CPU time that the processes have used since this call, in microseconds. */
export function startCpuMeter(pids: readonly number[]): () => number {
  const startUs = sumBy(pids, readCpuUs);
  return () => sumBy(pids, readCpuUs) - startUs;
}

/**
 * Like `startCpuMeter`, but precise enough for a request that takes a millisecond, because it reads the scheduler's time
 * of each thread. That omits the threads that have exited meanwhile, so the coarse total is a lower bound of the result.
 */
export function startPreciseCpuMeter(pids: readonly number[]): () => number {
  const readCoarseUs = startCpuMeter(pids);
  const startUsByThread = readCpuUsByThread(pids);
  // User and system time are each rounded down to a tick.
  const maxCoarseErrorUs = (2e6 / ticksPerSecond) * pids.length;
  return () => {
    const preciseUs = sumBy([...readCpuUsByThread(pids)], ([thread, us]) => us - (startUsByThread.get(thread) ?? 0));
    return Math.max(preciseUs, readCoarseUs() - maxCoarseErrorUs);
  };
}

function readCpuUsByThread(pids: readonly number[]): Map<string, number> {
  const cpuUsByThread = new Map<string, number>();
  for (const pid of pids)
    for (const thread of readdirSync(`/proc/${pid}/task`))
      try {
        const [runNs] = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ');
        cpuUsByThread.set(thread, Number(runNs) / 1_000);
      } catch {
        // The thread has exited since the directory was listed.
      }
  return cpuUsByThread;
}

/** Returns the user plus system time of all threads of a process. */
export function readCpuUs(pid: number): number {
  return parseCpuUs(readFileSync(`/proc/${pid}/stat`, 'utf8'));
}

/** Returns the user plus system time of the children of this process that have exited. */
export const readChildrenCpuUs = (): number => sumTimeFieldsUs(readFileSync('/proc/self/stat', 'utf8'), 16);

/** Returns user plus system time from the /proc `stat` line of a process or thread. */
export const parseCpuUs = (stat: string): number => sumTimeFieldsUs(stat, 14);

/** Adds a field of a `stat` line to the next one. The fields are numbered as in proc(5). */
function sumTimeFieldsUs(stat: string, field: number): number {
  // The command name, which is field 2, may contain spaces, so split only what follows it.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return ((Number(fields[field - 3]) + Number(fields[field - 2])) * 1e6) / ticksPerSecond;
}

const readStatusKiB = (pid: number, name: string): number =>
  Number(
    new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? Number.NaN,
  );

/** Returns the resident anonymous and shared memory, which excludes the files that LevelDB maps. */
export const readMemoryMiB = (pid: number): number =>
  (readStatusKiB(pid, 'RssAnon') + readStatusKiB(pid, 'RssShmem')) / 1024;

/** Returns a function that reports the highest resident memory of any of the processes since this call, in MB. */
export function startPeakMemoryMeter(pids: readonly number[]): () => number {
  const resetPeakCommand = '5';
  for (const pid of pids) writeFileSync(`/proc/${pid}/clear_refs`, resetPeakCommand);
  return () => (1024 * Math.max(...pids.map((pid) => readStatusKiB(pid, 'VmHWM')))) / 1e6;
}

/** Returns a directory's disk usage in bytes, and the part used by ballast files, which only reserve space. */
export function measureStoredBytes(directory: string): { readonly total: number; readonly ballast: number } {
  let total = 0;
  let ballast = 0;
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) {
      const nested = measureStoredBytes(path);
      total += nested.total;
      ballast += nested.ballast;
    } else {
      // LevelDB may have deleted the file since the directory was listed.
      const bytes = (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * 512;
      total += bytes;
      if (entry.name.includes('ballast')) ballast += bytes;
    }
  }
  return { total, ballast };
}

/** Returns the size of the tables and write-ahead logs of a LevelDB store, or 0 if the store does not exist. */
export function measureLevelBytes(directory: string, namePattern = /\.(ldb|log)$/): number {
  const names = (existsSync(directory) ? readdirSync(directory) : []).filter((name) => namePattern.test(name));
  return sumBy(names, (name) => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0);
}

/** Bytes that a process has written to disk since it started, including those of deleted files. */
export function readWrittenBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1] ?? Number.NaN);
}

/** Flushes all dirty pages, so that one system's writes do not slow down the next system's syncs. */
export async function syncDisk(): Promise<void> {
  await execFileAsync('sync');
}

export interface MachineInfo {
  readonly cpus: number;
  readonly cpuModel: string;
  readonly memoryMiB: number;
  readonly kernel: string;
  readonly node: string;
  readonly fileSystem: string;
  /** The one-minute load average. */
  readonly loadAverage: number;
}

const fileSystems: Readonly<Record<number, string>> = {
  0xef53: 'ext4',
  0x58465342: 'xfs',
  0x9123683e: 'btrfs',
  0x01021994: 'tmpfs (fsync is a no-op, so results are not representative)',
  0x794c7630: 'overlayfs',
};

export function getMachineInfo(directory: string): MachineInfo {
  const type = statfsSync(directory).type;
  return {
    cpus: cpus().length,
    cpuModel: cpus()[0]?.model ?? 'unknown',
    memoryMiB: Math.round(totalmem() / MiB),
    kernel: release(),
    loadAverage: loadavg()[0] ?? Number.NaN,
    node: process.version,
    fileSystem: fileSystems[type] ?? `type 0x${type.toString(16)}`,
  };
}

/** Returns the short hash of HEAD, with a suffix if the working tree is dirty. */
export function getCommit(): string {
  const runGit = (...args: string[]): string => execFileSync('git', args, { encoding: 'utf8' }).trim();
  try {
    return (
      runGit('rev-parse', '--short', 'HEAD') +
      (runGit('status', '--porcelain') === '' ? '' : ' with uncommitted changes')
    );
  } catch {
    return 'unknown';
  }
}
