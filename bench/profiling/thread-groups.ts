/**
 * Measures the threads of one process: CPU time by group from /proc, and native functions by group from `perf`, if it
 * is installed. A group is all threads with the same name: Node's main thread, V8's helpers (compiler and garbage
 * collector), and the thread pool of libuv. LevelDB's own thread inherits the name of the pool.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { promisify } from 'node:util';
import { parseCpuUs } from '../harness/measure.ts';

const run = promisify(execFile);
const samplesPerSecond = 997;
const outputMax = 64 * 1024 * 1024;

/** CPU time of each group since the process began, us. */
export function cpuUsByGroup(pid: number): Map<string, number> {
  const groups = new Map<string, number>();
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    let stat: string;
    try {
      stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8');
    } catch {
      // The thread ended after it was listed.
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

/** Self time of native functions in all threads. Empty without perf. Compiled JavaScript has addresses only. */
export async function nativeProfile(pid: number, seconds: number, file: string): Promise<NativeSample[]> {
  try {
    await run('perf', [
      'record',
      '-F',
      String(samplesPerSecond),
      '-p',
      String(pid),
      '-o',
      file,
      '--',
      'sleep',
      String(seconds),
    ]);
    const fields = ['-F', 'overhead,comm,symbol', '--field-separator', '\t'];
    const { stdout } = await run('perf', ['report', '-i', file, '--stdio', ...fields], { maxBuffer: outputMax });
    return parsePerfReport(stdout);
  } catch {
    return [];
  } finally {
    rmSync(file, { force: true });
  }
}

/** Reads lines of `perf report`: percent, thread, `[.] symbol`. All addresses without a name count as one symbol. */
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
