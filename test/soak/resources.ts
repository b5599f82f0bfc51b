/** Samples the memory, file descriptors and disk usage of the cluster through /proc, and checks that they level off. */
import { appendFileSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { MiB } from '../../src/common/units.ts';
import type { ContinuousBackup } from './continuous-backup.ts';
import { type MemoryBreakdown, memoryParts, memoryRequest, parseAnonymousBytes } from './memory-breakdown.ts';
import { assessPlateau, type PlateauRule, plateauRules, type Sample } from './plateau.ts';
import type { SoakRun } from './run.ts';

const sampleIntervalMs = 2_000;
/** Each breakdown forces a garbage collection. */
const breakdownIntervalMs = 8_000;

/** This file reserves a fixed amount of disk space. It is not counted, because it would inflate the allowed growth. */
const ballastName = 'ballast';

/** Returns null if the file or process disappears while `read` is running. */
function readUnlessGone<Result>(read: () => Result): Result | null {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return null;
    throw error;
  }
}

const readProcFile = (pid: number, name: string): string =>
  readUnlessGone(() => readFileSync(`/proc/${pid}/${name}`, 'utf8')) ?? '';

function measureDirectoryBytes(directory: string): number {
  let bytes = 0;
  for (const entry of readUnlessGone(() => readdirSync(directory, { withFileTypes: true })) ?? []) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) bytes += measureDirectoryBytes(path);
    else if (entry.name !== ballastName) {
      const { size, blocks } = statSync(path, { throwIfNoEntry: false }) ?? { size: 0, blocks: 0 };
      // The holes of a sparse file take no space.
      bytes += Math.min(size, blocks * 512);
    }
  }
  return bytes;
}

export class ResourceMonitor {
  readonly #run: SoakRun;
  readonly #series = new Map<string, { readonly rule: PlateauRule; readonly samples: Sample[] }>();

  constructor(run: SoakRun) {
    this.#run = run;
    // Declare the series in advance, so that one without samples fails the run.
    const { nodes, survivor } = run.deployment;
    const declare = (name: string, rule: PlateauRule): void => void this.#series.set(name, { rule, samples: [] });
    const declareProcess = (name: string, requiresOneProcess: boolean): void => {
      const memoryRule = requiresOneProcess ? plateauRules.memory : plateauRules.restartedMemory;
      declare(`${name}: memory, MiB`, { ...memoryRule, requiresOneProcess });
      declare(`${name}: descriptors`, { ...plateauRules.descriptors, requiresOneProcess });
    };
    for (const node of nodes) {
      declareProcess(node.id, node === survivor);
      declare(`${node.id}: disk, MiB`, plateauRules.disk);
    }
    for (const part of memoryParts) declare(`${survivor.id}: ${part}, MiB`, plateauRules.memoryPart);
    declareProcess(`${survivor.id} archive reader`, true);
    // The archive writer process exits while its node is a follower, so its restarts are expected.
    declareProcess(`${survivor.id} archive writer`, false);
    declareProcess('backup', true);
    declare('bucket: files, MiB', plateauRules.disk);
    declare('archive: bytes per row', plateauRules.archive);
  }

  async sampleUntilEnd(backup: ContinuousBackup): Promise<void> {
    const { deployment } = this.#run;
    while (await this.#run.sleep(sampleIntervalMs)) {
      for (const node of deployment.nodes) this.#sampleNode(node);
      if (backup.process?.pid !== undefined) this.#sampleProcess('backup', backup.process.pid);
      // Old manifests remain, because the mock bucket does not return the version ID of a write.
      const files = deployment.bucket.versions.filter(({ key }) => key.includes('/files/'));
      this.#add('bucket: files, MiB', files.reduce((sum, { bytes }) => sum + (bytes?.length ?? 0), 0) / MiB);
      const { spans = 0, logRecords = 0 } = deployment.lastStatus?.archive ?? {};
      if (spans > 0)
        this.#add('archive: bytes per row', measureDirectoryBytes(deployment.archivePath) / (spans + logRecords));
    }
  }

  async sampleMemoryPartsUntilEnd(): Promise<void> {
    const { survivor } = this.#run.deployment;
    // preload.ts responds. Its other messages are strings.
    survivor.process?.on('message', (message: MemoryBreakdown | string) => {
      if (typeof message === 'string') return;
      for (const part of memoryParts) this.#add(`${survivor.id}: ${part}, MiB`, message[part] / MiB);
    });
    while (await this.#run.sleep(breakdownIntervalMs)) survivor.process?.send(memoryRequest);
  }

  /** Prints a table of all series, and returns a message for each one that has not leveled off. */
  report(): string[] {
    const failures: string[] = [];
    const formatRow = (name: string, cells: readonly string[]): string =>
      name.padEnd(34) + cells.map((cell) => cell.padStart(9)).join('');
    console.log(formatRow('\nMedian in window', [' 1', '2', '3', '4', 'growth', 'allowed']));
    for (const [name, { rule, samples }] of this.#series) {
      const { verdict, medians, growth, allowedGrowth } = assessPlateau(samples, this.#run.durationMs, rule);
      const cells = [...medians, growth, allowedGrowth].map((value) => value.toFixed(1));
      console.log(
        `${formatRow(name, cells)}  ${verdict === 'level' && allowedGrowth === Infinity ? 'recorded' : verdict}`,
      );
      if (verdict !== 'level') failures.push(`"${name}" has not leveled off (${verdict})`);
    }
    return failures;
  }

  #sampleNode(node: LocalNode): void {
    this.#add(`${node.id}: disk, MiB`, measureDirectoryBytes(node.data) / MiB);
    const pid = node.process?.pid;
    if (pid === undefined) return;
    this.#sampleProcess(node.id, pid);
    if (node !== this.#run.deployment.survivor) return;
    for (const child of readProcFile(pid, `task/${pid}/children`).match(/\d+/g) ?? []) {
      const command = readProcFile(Number(child), 'cmdline');
      if (/archive-reader|reading-worker/.test(command))
        this.#sampleProcess(`${node.id} archive reader`, Number(child));
      if (/archive-writer|writing-worker/.test(command))
        this.#sampleProcess(`${node.id} archive writer`, Number(child));
    }
  }

  #sampleProcess(name: string, pid: number): void {
    const memoryBytes = parseAnonymousBytes(readProcFile(pid, 'status'));
    if (memoryBytes === null) return;
    const descriptors = readUnlessGone(() => readdirSync(`/proc/${pid}/fd`));
    if (descriptors === null) return;
    this.#add(`${name}: memory, MiB`, memoryBytes / MiB, pid);
    this.#add(`${name}: descriptors`, descriptors.length, pid);
  }

  #add(series: string, value: number, pid?: number): void {
    const sample = { atMs: Math.round(this.#run.elapsedMs), value, ...(pid !== undefined && { pid }) };
    this.#series.get(series)?.samples.push(sample);
    appendFileSync(this.#run.deployment.getPath('samples.ndjson'), `${JSON.stringify({ series, ...sample })}\n`);
  }
}
