/**
 * Detects crash loops by recording each start and clearing the record on a clean exit. Some table corruption triggers a
 * LevelDB assertion, and a supervisor would restart the node into the same crash indefinitely. Verifying all checksums
 * diagnoses this, but is too slow for every start, so it runs only after several consecutive crashes.
 */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { checkLevelFiles, type LevelFileProblem } from './level-files.ts';

/** Startup verifies the files after this many crashes within `crashWindowMs`. */
const crashLoopThreshold = 3;
const crashWindowMs = 600_000;

export class CrashLoopDetector {
  readonly #path: string;
  readonly #dataDir: string;
  /** The number of recent starts that did not end in a clean shutdown. */
  readonly recentCrashCount: number;

  private constructor(dataDir: string, recentCrashCount: number) {
    this.#dataDir = dataDir;
    this.#path = join(dataDir, 'starts');
    this.recentCrashCount = recentCrashCount;
  }

  /**
   * Records this start. The file is not synced, because a power loss is not a crash of this program. If it cannot be
   * written, for example on a full disk, the node starts anyway.
   */
  static async recordStart(dataDir: string, nowMs: number): Promise<CrashLoopDetector> {
    const path = join(dataDir, 'starts');
    const starts = await readFile(path, 'utf8').then(parseTimestamps, () => []);
    const recentStarts = starts.filter((startMs) => startMs <= nowMs && nowMs - startMs < crashWindowMs);
    await writeFile(path, JSON.stringify([...recentStarts, nowMs])).catch(() => undefined);
    return new CrashLoopDetector(dataDir, recentStarts.length);
  }

  /** Whether all tables should be verified. */
  get isCrashLoop(): boolean {
    return this.recentCrashCount >= crashLoopThreshold;
  }

  /** Returns the checksum failures in the tables of `storeName`. Corruption in other files does not crash LevelDB. */
  async findCorruptTables(
    storeName: 'log' | 'log-packs' | 'index' | 'log-own' | 'index-own',
  ): Promise<LevelFileProblem[]> {
    const problems = await checkLevelFiles(join(this.#dataDir, storeName));
    return problems.filter(({ file }) => /\.(ldb|sst)$/.test(file));
  }

  /** Call this when the node shuts down cleanly, or exits with a reported error. */
  async recordCleanExit(): Promise<void> {
    await rm(this.#path, { force: true }).catch(() => undefined);
  }
}

function parseTimestamps(text: string): number[] {
  try {
    const timestamps: unknown = JSON.parse(text);
    return Array.isArray(timestamps) ? timestamps.filter((time) => typeof time === 'number') : [];
  } catch {
    return [];
  }
}
