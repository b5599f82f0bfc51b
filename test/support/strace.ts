/**
 * Parses the strace output of a node into its successful syncs. A sync is an fdatasync, an fsync, or a write to a file
 * that was opened with O_DSYNC.
 */
import { readFileSync } from 'node:fs';

export interface KernelSync {
  readonly path: string;
  /** The Unix time at which the system call returned. */
  readonly endedMs: number;
}

/** Returns a command prefix that traces a node's syncs into `file`. */
export const buildStraceCommand = (file: string): string[] => [
  'strace',
  '-f',
  '--seccomp-bpf',
  '-y',
  '-ttt',
  '-T',
  '-s',
  '0',
  '-e',
  'trace=fdatasync,fsync,pwrite64,openat',
  '-o',
  file,
];

/** Matches `PID 1700000000.000001 fdatasync(23</data/n1/log/000003.log>) = 0 <0.000401>`. */
const linePattern = /^(?<pid>\d+)\s+(?<timestamp>[\d.]+) (?<call>.*)$/;
const unfinishedPattern = / <unfinished \.\.\.>$/;
const resumedPattern = /^<\.\.\. \w+ resumed>/;
const durationPattern = / <(?<seconds>[\d.]+)>$/;

const syncPattern = /^f(?:data)?sync\(\d+<(?<path>[^>]+)>\)\s+= 0$/;
const writePattern = /^pwrite64\((?<file>\d+<(?<path>[^>]+)>), .*, (?<requested>\d+), \d+\)\s+= (?<written>\d+)$/;
const openPattern = /^openat\(.*, (?<flags>O_\w+(?:\|O_\w+)*)(?:, 0\d+)?\)\s+= (?<file>\d+<[^>]+>)$/;

export function readKernelSyncs(file: string): KernelSync[] {
  const syncs: KernelSync[] = [];
  const unfinishedCalls = new Map<string, string>();
  /** Whether each open file has O_DSYNC, keyed by descriptor and path. */
  const dsyncByFile = new Map<string, boolean>();
  for (const text of readFileSync(file, 'utf8').split('\n')) {
    const { pid = '', timestamp, call: loggedCall = '' } = linePattern.exec(text)?.groups ?? {};
    if (unfinishedPattern.test(loggedCall)) {
      unfinishedCalls.set(pid, loggedCall.replace(unfinishedPattern, ''));
      continue;
    }
    const isResumed = resumedPattern.test(loggedCall);
    const fullCall = isResumed ? (unfinishedCalls.get(pid) ?? '') + loggedCall.replace(resumedPattern, '') : loggedCall;
    // A resumed call is logged with its return time, and any other call with its start time.
    const durationSeconds = isResumed ? 0 : Number(durationPattern.exec(fullCall)?.groups?.['seconds'] ?? 0);
    const endedMs = (Number(timestamp) + durationSeconds) * 1_000;
    const call = fullCall.replace(durationPattern, '');
    const openMatch = openPattern.exec(call)?.groups;
    if (openMatch !== undefined) dsyncByFile.set(openMatch['file'] ?? '', /\bO_DSYNC\b/.test(openMatch['flags'] ?? ''));
    const writeMatch = writePattern.exec(call)?.groups;
    const path =
      syncPattern.exec(call)?.groups?.['path'] ??
      (writeMatch !== undefined &&
      dsyncByFile.get(writeMatch['file'] ?? '') === true &&
      writeMatch['requested'] === writeMatch['written']
        ? writeMatch['path']
        : undefined);
    if (path !== undefined) syncs.push({ path, endedMs });
  }
  return syncs;
}
