/**
 * The payload of an `archive` entry. The newest one says how far the log is archived. Each names the one before it, so together they are
 * the *journal* of the archive: every file that there is. Holds have a chain of their own, whose old entries are forgotten. Otherwise
 * holds and releases would let the journal grow for ever.
 */
import type { ArchiveState, Entry, LogIndex } from '../../raft/types.ts';
import { parseJson, readFields } from '../record.ts';
import {
  list,
  logIndex,
  nullable,
  optional,
  type Read,
  type Reader,
  type ReadersOf,
  shape,
  storedHash,
  text,
  variants,
  wholeNumber,
  yesOrNo,
} from '../shape.ts';

/** One Parquet file and its filter. */
export interface ArchivedFile {
  /**
   * For example `keep=30d/date=2026-12-17/687f40c2-000000051870`. The place has `spans/NAME.parquet` and `filters/NAME.filter`. The name
   * holds the epoch of the cluster, as ids of events do, and `first`.
   */
  readonly name: string;
  /**
   * The file has the spans of the entries [first, last], all of them or those with one rule of --archive-keep. Both are 0 for a file that
   * was adopted from the log of another cluster.
   */
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The entry times there. */
  readonly firstMs: number;
  readonly lastMs: number;
  /** The first and the last start of a span, in nanoseconds as decimal digits. Spans may come days late. */
  readonly earliestNanos: string;
  readonly latestNanos: string;
  readonly spans: number;
  readonly bytes: number;
  readonly filterBytes: number;
  /** In hexadecimal digits. */
  readonly sha256: string;
  readonly filterSha256: string;
  /** The file respects all deletions up to this entry; 0: there were none when it was written. See `clean`, too. */
  readonly cleanTo: LogIndex;
  /**
   * The hash tree over its traces (src/archive/proofs/), whose leaves are at the end of the filter. Deleted traces leave theirs. Absent: the
   * file has no proofs.
   */
  readonly tree?: HashTree;
}

export interface HashTree {
  /** In hexadecimal digits. */
  readonly root: string;
  /** How many there are. */
  readonly leaves: number;
}

export const archivedFile: Reader<ArchivedFile> = shape({
  name: text,
  first: logIndex,
  last: logIndex,
  firstMs: wholeNumber,
  lastMs: wholeNumber,
  earliestNanos: text,
  latestNanos: text,
  spans: wholeNumber,
  bytes: wholeNumber,
  filterBytes: wholeNumber,
  sha256: text,
  filterSha256: text,
  cleanTo: logIndex,
  tree: optional(shape({ root: text, leaves: wholeNumber } satisfies ReadersOf<HashTree>)),
} satisfies ReadersOf<ArchivedFile>);

/** A rule of --archive-keep: traces that meet `service` are kept for `days`. */
export interface KeepRule {
  /** `*`: all services. */
  readonly service: string;
  readonly days: number;
}

/** What decides where a file ends, and in which folder its traces are. The log has it, because all nodes must decide alike. */
export interface ArchiveSettings {
  readonly everyMs: number;
  /** Empty: all traces are kept for ever. */
  readonly keep: readonly KeepRule[];
  /** Files get a hash tree. Absent: they don't. */
  readonly proofs?: boolean;
}

const settings = shape({
  everyMs: wholeNumber,
  keep: list(shape({ service: text, days: wholeNumber } satisfies ReadersOf<KeepRule>)),
  proofs: optional(yesOrNo),
} satisfies ReadersOf<ArchiveSettings>);

/** A legal hold: the trace does not expire from the archive. A trace can have one for each of several tickets. */
export interface Hold {
  /** 32 hex digits. */
  readonly traceId: string;
  /** Why it is held, for example the number of a case. */
  readonly ticket: string;
  readonly sinceMs: number;
  /** The client that asked for it. */
  readonly by: string;
}
const hold = { traceId: text, ticket: text };

export const storedHold: Reader<Hold> = shape({ ...hold, sinceMs: wholeNumber, by: text } satisfies ReadersOf<Hold>);

/** A file in the archive's location that a take-over could not adopt. */
export interface SkippedFile {
  readonly name: string;
  readonly reason: string;
}

const named = shape({ index: logIndex, hash: storedHash });

const common = {
  epoch: text,
  /** The `archive` entry before this one, without those of holds; index 0: there is none. */
  previous: named,
  /** The `holds` entry before this one; absent: there is none, or this one has all holds. */
  holds: optional(named),
  /** The log is archived up to here. */
  to: logIndex,
  /** They count for files that begin after this entry. */
  settings,
};

const archiveRecord = variants(
  'what',
  {
    /** From now on, nothing expires before it is archived. */
    begin: {},
    /** The spans of the entries from `first` to `to` are in these files; none: there are no spans. */
    files: { first: logIndex, files: list(archivedFile) },
    /**
     * The files `names` were written again without deleted traces, as `files`. And all files up to this entry respect the deletions up to
     * `cleanTo`, also those that had none of these traces.
     */
    clean: { names: list(text), files: list(archivedFile), cleanTo: logIndex, atMs: wholeNumber },
    /**
     * These files have been kept for as long as their rule says. Nobody reads them any more, and the leader deletes them. Their traces
     * that are held are in the files `held`, one trace in each.
     */
    expire: { names: list(text), held: list(archivedFile) },
    /** Changes of the holds before. `holdsBack`: as before, because a hold can end after the archive. */
    holds: {
      added: list(storedHold),
      ended: list(shape(hold)),
      holdsBack: yesOrNo,
    },
    /** An operator gave up the entries from `first` to `to`. */
    skip: { first: logIndex },
    /** Nothing more is archived, and the log expires as if there were no archive. */
    stop: {},
    /**
     * Written by a recovery or a restore (format level 6, like the records below). The new cluster reads the files that the journal names,
     * but writes nothing to the archive until it has taken it over (rule J8). `cluster` is the previous cluster.
     * `holdsAsOf` is the last entry of its log that this cluster has; it is absent if some holds of that log were lost.
     */
    inherit: {
      cluster: text,
      atMs: wholeNumber,
      holdsBack: yesOrNo,
      holdsAsOf: optional(shape({ term: wholeNumber, index: wholeNumber })),
    },
    /**
     * An operator requested a take-over, which the leader carries out. `from` is the cluster that the archive's marker named then, or null
     * without a marker. With `inPlace`, no file is renamed.
     */
    'take-over': { from: nullable(text), inPlace: yesOrNo, by: text, atMs: wholeNumber },
    /** The archive has `files`, and no longer has the files `names`. Unlike the names of other records, these are never deleted. */
    adopt: { names: list(text), files: list(archivedFile), holdsBack: yesOrNo },
    /** The take-over is complete, except for what is listed here. */
    'taken-over': {
      skipped: list(shape({ name: text, reason: text } satisfies ReadersOf<SkippedFile>)),
      warnings: list(text),
    },
  },
  common,
);
export type ArchiveRecord = Read<typeof archiveRecord>;

/** Throws `ShapeError` for what no node could read: such an entry would stop them all. */
export const encodeArchive = (record: ArchiveRecord): Uint8Array =>
  Buffer.from(JSON.stringify(archiveRecord(record)), 'utf8');

/** Throws `DamagedError` for a payload that no version writes. */
export function decodeArchive(payload: Uint8Array): ArchiveRecord {
  const where = 'an archive entry';
  return readFields(archiveRecord, parseJson(payload, where), where);
}

/** What the log says once this entry is in it. */
export function archiveFactOf({ index, hash, payload }: Pick<Entry, 'index' | 'hash' | 'payload'>): ArchiveState {
  const record = decodeArchive(payload);
  const { epoch, to, what } = record;
  return { epoch, newest: { index, hash }, to, holdsBack: 'holdsBack' in record ? record.holdsBack : what !== 'stop' };
}
