/**
 * The corruption table: how the files of a stopped node are damaged, and how the node must react on restart.
 * test/system/corruption.test.ts runs every row. docs/troubleshooting.md explains the outcomes.
 */
import { cpSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { postingBucketCount } from '../../../src/store/index/postings.ts';
import { applyDamage, type FileDamage } from '../../platform/damage/file-damage.ts';

/**
 * How a node reacts to corrupt files.
 * - `unaffected`: it runs normally, because the lost data is not needed.
 * - `repaired`: it fetches the corrupt log entries from another node.
 * - `recovering`: the log lost its durable tail. The node votes as if it still had that tail until it has caught up.
 * - `rebuilt`: it rebuilds the index from the log.
 * - `new incarnation`: the hard state is lost, so the node rejoins as a new replica, initially as a learner.
 * - `exits`: it fails to start, or stops, with a one-line error that suggests a fix.
 */
export type CorruptionOutcome = 'unaffected' | 'repaired' | 'recovering' | 'rebuilt' | 'new incarnation' | 'exits';

export interface CorruptionRow {
  readonly part: 'log' | 'hard state' | 'index';
  readonly damage: string;
  /** Exactly these outcomes must be observed. */
  readonly outcomes: readonly CorruptionOutcome[];
  /** Substrings that must appear in the node's log or exit message. */
  readonly messages: readonly string[];
  /** Damages the node's data directory. */
  readonly inflict: (dataDir: string, inputs: DamageInputs) => void;
  /** The other nodes have been in contact with the node before it is damaged. */
  readonly isKnownToPeers?: true;
  /** LevelDB may abort the process a few times. The test restarts it, as a supervisor would. */
  readonly mayCrash?: true;
}

export interface DamageInputs {
  /** The traces that the test looks up. */
  readonly traceIds: readonly string[];
  /** An older copy of the same node's directory. */
  readonly olderCopy: string;
  /** Another node's directory. */
  readonly otherNode: string;
}

const slotBytes = 4096;

const findLargestFile = (directory: string, suffix: string): string => {
  const files = readdirSync(directory).filter((file) => file.endsWith(suffix) || file.startsWith(suffix));
  const [file] = files.sort((a, b) => statSync(join(directory, b)).size - statSync(join(directory, a)).size);
  if (file === undefined) throw new Error(`there is no ${suffix} in ${directory}`);
  return file;
};

type DamageOptions = Pick<FileDamage, 'method'> & {
  readonly extent?: number;
  readonly findOffset?: (bytes: Buffer) => number;
};

const findMidpoint = (bytes: Buffer): number => Math.floor(bytes.length / 2);

/**
 * Returns an offset inside a block's compressed spans. Hitting one of LevelDB's few bytes between values would destroy
 * more than one entry.
 */
function findOffsetInFrame(bytes: Buffer): number {
  const magic = Buffer.from([0x28, 0xb5, 0x2f, 0xfd]);
  const frameOffset = bytes.indexOf(magic, findMidpoint(bytes));
  if (frameOffset < 0) throw new Error('there is no block in the second half of the file');
  return frameOffset + magic.length + 12;
}

/**
 * Returns the offset of a posting of one of the traces. A lookup reads a bucket only if the window's Bloom filter has
 * the trace, so damage to any other bucket may go unnoticed.
 */
function findPostingOffset(bytes: Buffer, traceIds: readonly string[]): number {
  const key = Buffer.alloc(5);
  for (const traceId of traceIds) {
    key.writeUIntBE(Math.floor(computeFingerprint(Buffer.from(traceId, 'hex')) / postingBucketCount), 0, key.length);
    const offset = bytes.indexOf(key, findMidpoint(bytes));
    if (offset >= 0) return offset;
  }
  throw new Error('the second half of the file has no posting of these traces');
}

/**
 * Returns a function that damages the largest file with the given suffix. By default, it damages the middle of the
 * file, which contains data rather than metadata.
 */
export function createFileDamager(
  store: 'log' | 'log-packs' | 'index',
  suffix: string,
  { method, extent = 0, findOffset = findMidpoint }: DamageOptions,
): (dataDir: string) => void {
  return (dataDir) => {
    const directory = join(dataDir, store);
    const file = findLargestFile(directory, suffix);
    applyDamage(directory, {
      file,
      kind: 'wal',
      method,
      offset: findOffset(readFileSync(join(directory, file))),
      extent,
    });
  };
}

/**
 * Corrupts the hard state slots that `shouldCorrupt` selects. Generation g of the hard state is stored twice, in slots
 * 2(g mod 2) and 2(g mod 2) + 1.
 */
function corruptSlots(dataDir: string, shouldCorrupt: (slot: number, newestSlot: number) => boolean): void {
  const path = join(dataDir, 'hard-state');
  const bytes = readFileSync(path);
  const readCounter = (slot: number): number =>
    Number(/"counter":(\d+)/.exec(bytes.toString('latin1', slot * slotBytes, (slot + 1) * slotBytes))?.[1] ?? -1);
  const slots = [0, 1, 2, 3];
  const newestSlot = slots.reduce((best, slot) => (readCounter(slot) > readCounter(best) ? slot : best));
  for (const slot of slots.filter((candidate) => shouldCorrupt(candidate, newestSlot))) {
    const offset = slot * slotBytes + 40;
    bytes.writeUInt8(bytes.readUInt8(offset) ^ 1, offset);
  }
  writeFileSync(path, bytes);
}

function createReplacer(
  name: string,
  selectSource: (inputs: DamageInputs) => string,
): (dataDir: string, inputs: DamageInputs) => void {
  return (dataDir, inputs) => {
    rmSync(join(dataDir, name), { recursive: true });
    cpSync(join(selectSource(inputs), name), join(dataDir, name), { recursive: true });
  };
}

const walSuffix = '.log';
const tableSuffix = '.ldb';

export const corruptionRows: readonly CorruptionRow[] = [
  {
    part: 'log',
    damage: 'one bit in the write-ahead log',
    outcomes: ['repaired'],
    messages: ['repaired a corrupt log entry'],
    inflict: createFileDamager('log', walSuffix, { method: 'flip' }),
  },
  {
    part: 'log',
    damage: 'write-ahead log truncated to half',
    outcomes: ['recovering', 'rebuilt'],
    messages: ['acknowledged log entries are missing from disk', 'index was built from a different log'],
    inflict: createFileDamager('log', walSuffix, { method: 'cut' }),
  },
  {
    part: 'log',
    damage: 'write-ahead log deleted',
    outcomes: ['recovering', 'rebuilt'],
    messages: ['acknowledged log entries are missing from disk', 'index was built from a different log'],
    inflict: createFileDamager('log', walSuffix, { method: 'delete' }),
  },
  {
    part: 'log',
    damage: 'one bit in a table',
    outcomes: ['repaired'],
    messages: ['repaired a corrupt log entry'],
    inflict: createFileDamager('log', tableSuffix, { method: 'flip', findOffset: findOffsetInFrame }),
  },
  {
    part: 'log',
    damage: 'a page of a table zeroed',
    outcomes: ['exits'],
    messages: ['is corrupt'],
    inflict: createFileDamager('log', tableSuffix, { method: 'zero', extent: 4096 }),
    mayCrash: true,
  },
  {
    part: 'log',
    damage: 'the first keys of a table zeroed',
    outcomes: ['exits'],
    messages: ['crashed repeatedly', 'is corrupt'],
    inflict: createFileDamager('log', tableSuffix, { method: 'zero', extent: 300, findOffset: () => 0 }),
    mayCrash: true,
  },
  {
    part: 'log',
    damage: 'a table deleted',
    outcomes: ['exits'],
    messages: ['is corrupt'],
    inflict: createFileDamager('log', tableSuffix, { method: 'delete' }),
  },
  {
    part: 'log',
    damage: 'one bit in MANIFEST',
    outcomes: ['exits'],
    messages: ['is corrupt'],
    inflict: createFileDamager('log', 'MANIFEST', { method: 'flip' }),
  },
  {
    part: 'log',
    damage: 'one bit in CURRENT',
    outcomes: ['exits'],
    messages: ['is corrupt: the CURRENT file is missing or invalid'],
    inflict: createFileDamager('log', 'CURRENT', { method: 'flip' }),
  },
  {
    part: 'log',
    damage: 'CURRENT deleted',
    outcomes: ['exits'],
    messages: ['is corrupt: the CURRENT file is missing or invalid'],
    inflict: createFileDamager('log', 'CURRENT', { method: 'delete' }),
  },
  {
    part: 'log',
    damage: 'the whole log lost',
    outcomes: ['recovering', 'rebuilt'],
    messages: ['acknowledged log entries are missing from disk'],
    inflict: (dataDir) => rmSync(join(dataDir, 'log'), { recursive: true }),
  },
  {
    part: 'log',
    damage: 'older log restored, so that the index is ahead of it',
    outcomes: ['recovering', 'rebuilt'],
    messages: ['acknowledged log entries are missing from disk', 'index was built from a different log'],
    inflict: createReplacer('log', ({ olderCopy }) => olderCopy),
  },
  {
    part: 'hard state',
    damage: 'one copy of the newest state',
    outcomes: ['unaffected'],
    messages: [],
    inflict: (dataDir) => corruptSlots(dataDir, (slot, newestSlot) => slot === newestSlot),
  },
  {
    part: 'hard state',
    damage: 'all copies',
    outcomes: ['rebuilt', 'new incarnation'],
    messages: ['hard-state file is missing or unreadable'],
    inflict: (dataDir) => corruptSlots(dataDir, () => true),
  },
  {
    part: 'hard state',
    damage: 'the file lost',
    outcomes: ['rebuilt', 'new incarnation'],
    messages: ['hard-state file is missing or unreadable'],
    inflict: (dataDir) => rmSync(join(dataDir, 'hard-state')),
  },
  {
    part: 'hard state',
    damage: 'older file restored, although the peers have seen a newer state',
    outcomes: ['exits'],
    messages: ['hard state'],
    inflict: createReplacer('hard-state', ({ olderCopy }) => olderCopy),
    isKnownToPeers: true,
  },
  {
    part: 'index',
    damage: 'a page of the write-ahead log lost',
    outcomes: ['rebuilt'],
    messages: ['rebuilding the index from the log'],
    inflict: createFileDamager('index', walSuffix, { method: 'zero', extent: 4096 }),
  },
  {
    part: 'index',
    damage: 'write-ahead log deleted',
    outcomes: ['unaffected'],
    messages: [],
    inflict: createFileDamager('index', walSuffix, { method: 'delete' }),
  },
  {
    part: 'index',
    damage: 'one bit in a table',
    outcomes: ['rebuilt'],
    messages: ['rebuilding the index from the log'],
    inflict: (dataDir, { traceIds }) => {
      const findOffset = (bytes: Buffer): number => findPostingOffset(bytes, traceIds);
      createFileDamager('index', tableSuffix, { method: 'flip', findOffset })(dataDir);
    },
  },
  {
    part: 'index',
    damage: 'a page of a table zeroed',
    outcomes: ['rebuilt'],
    messages: ['rebuilding the index from the log'],
    inflict: createFileDamager('index', tableSuffix, { method: 'zero', extent: 4096 }),
    mayCrash: true,
  },
  {
    part: 'index',
    damage: 'a table deleted',
    outcomes: ['rebuilt'],
    messages: ['rebuilding the index from the log because its files cannot be opened'],
    inflict: createFileDamager('index', tableSuffix, { method: 'delete' }),
  },
  {
    part: 'index',
    damage: 'MANIFEST damaged',
    outcomes: ['rebuilt'],
    messages: ['rebuilding the index from the log because its files cannot be opened'],
    inflict: createFileDamager('index', 'MANIFEST', { method: 'flip' }),
  },
  {
    part: 'index',
    damage: "replaced with another node's index",
    outcomes: ['rebuilt'],
    messages: ['written by another cluster or data directory'],
    inflict: createReplacer('index', ({ otherNode }) => otherNode),
  },
  {
    part: 'index',
    damage: 'lost',
    outcomes: ['unaffected'],
    messages: [],
    inflict: (dataDir) => rmSync(join(dataDir, 'index'), { recursive: true }),
  },
];
