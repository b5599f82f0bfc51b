/**
 * Measures a process by thread group: CPU time from /proc, and native functions from `perf` if it is installed. A group
 * consists of all threads with the same name: the main thread, V8's workers (compiler and garbage collector), or
 * libuv's thread pool. LevelDB's background thread inherits the pool's name.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { promisify } from 'node:util';
import { parseCpuUs } from '../harness/measure.ts';

const execFileAsync = promisify(execFile);
const samplesPerSecond = 997;
const maxOutputBytes = 64 * 1024 * 1024;

/** Returns each group's CPU time since the process started. */
export function readCpuUsByGroup(pid: number): Map<string, number> {
  const groups = new Map<string, number>();
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    let stat: string;
    try {
      stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8');
    } catch {
      // The thread exited after it was listed.
      continue;
    }
    const name = stat.slice(stat.indexOf('(') + 1, stat.lastIndexOf(')'));
    groups.set(name, (groups.get(name) ?? 0) + parseCpuUs(stat));
  }
  return groups;
}

export interface NativeSample {
  readonly group: string;
  readonly symbol: string;
  readonly percent: number;
}

/** Returns the self time of native functions in all threads, or an empty list if perf is unavailable. */
export async function captureNativeProfile(pid: number, seconds: number, file: string): Promise<NativeSample[]> {
  try {
    const recordFlags = ['-F', String(samplesPerSecond), '-p', String(pid), '-o', file];
    await execFileAsync('perf', ['record', ...recordFlags, '--', 'sleep', String(seconds)]);
    const fields = ['-F', 'overhead,comm,symbol', '--field-separator', '\t'];
    const { stdout } = await execFileAsync('perf', ['report', '-i', file, '--stdio', ...fields], {
      maxBuffer: maxOutputBytes,
    });
    return parsePerfReport(stdout);
  } catch {
    return [];
  } finally {
    rmSync(file, { force: true });
  }
}

/** Parses `perf report` lines: percent, thread, `[.] symbol`. Unresolved addresses (JIT code) count as one symbol. */
export function parsePerfReport(text: string): NativeSample[] {
  const sums = new Map<string, number>();
  for (const line of text.split('\n')) {
    const [percent, group, symbol] = line.split('\t').map((field) => field.trim());
    if (line.startsWith('#') || percent === undefined || group === undefined || symbol === undefined) continue;
    const name = symbol.replace(/^\[(.)\] /, '').replace(/^0x[0-9a-f]+$/, 'compiled JavaScript');
    const key = `${group}\t${name}`;
    sums.set(key, (sums.get(key) ?? 0) + Number(percent.replace('%', '')));
  }
  return [...sums]
    .map(([key, percent]) => {
      const [group = '', symbol = ''] = key.split('\t');
      return { group, symbol, percent };
    })
    .toSorted((a, b) => b.percent - a.percent);
}
