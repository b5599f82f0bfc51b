/**
 * The payload of an `archive` entry. The newest entry records how far the log is archived. Each entry links to its
 * predecessor, so together they form the archive's journal, which lists every file. Legal holds have a separate chain
 * whose old entries are discarded; otherwise holds and releases would grow the journal without bound. The
 * main chain is compacted by `snapshot` entries (journal-snapshot.ts).
 */
import type { ArchiveState, Entry, LogIndex } from '../../raft/types.ts';
import { parseJson, validateFields } from '../record.ts';
import {
  dictionary,
  list,
  logIndex,
  nullable,
  optional,
  type Read,
  type Reader,
  type ReadersOf,
  shape,
  storedEntryRef,
  string,
  variants,
  wholeNumber,
  boolean,
} from '../shape.ts';
import { type RecordedQueryRules, recordedQueryRules } from './query-rules.ts';

/** One Parquet file, and the filter file that lets a trace lookup skip it. */
export interface ArchivedFile {
  /**
   * For example `keep=30d/date=2026-12-17/687f40c2-000000051870`, which ends with the cluster epoch and `first`. The
   * object store contains `filters/NAME.filter`, and `spans/NAME.parquet` or, for a file of log records,
   * `logs/NAME.parquet` (src/archive/file-name.ts).
   */
  readonly name: string;
  /**
   * The file contains spans from the entries [first, last]: either all of their spans, or those that match one
   * --archive-keep rule. Both indexes are 0 for a file adopted from another cluster's log.
   */
  readonly first: LogIndex;
  readonly last: LogIndex;
  /** The entry times of `first` and `last`. */
  readonly firstMs: number;
  readonly lastMs: number;
  /** The earliest and latest span start, in nanoseconds as a decimal string. Spans can arrive days late. */
  readonly earliestNanos: string;
  readonly latestNanos: string;
  /** The number of rows. In a file of log records, this and the times above describe the records. */
  readonly spans: number;
  /** The sizes of the Parquet file and of its filter file. */
  readonly bytes: number;
  readonly filterBytes: number;
  /** Hex-encoded. */
  readonly sha256: string;
  readonly filterSha256: string;
  /**
   * The file is purged of all traces deleted through this log index; 0 if there were no deletions when the file was
   * written. A later `clean` record can extend this guarantee.
   */
  readonly cleanTo: LogIndex;
  /**
   * The Merkle tree over the file's traces (src/archive/proofs/). The leaves are stored at the end of the filter file,
   * and deleted traces keep their leaves. Absent if the file has no proofs.
   */
  readonly tree?: MerkleTreeHead;
  /**
   * Overrides the retention period in the name. The file has expired, except for the traces that
   * continue in other files, the first of which expires at this time.
   */
  readonly keepUntilMs?: number;
  /** The number of traces of the range that each query rule matched. Only in the range's shortest-lived file. */
  readonly ruleMatches?: Readonly<Record<string, number>>;
}

export interface MerkleTreeHead {
  /** Hex-encoded. */
  readonly root: string;
  /** The number of leaves. */
  readonly leaves: number;
}

export const archivedFile: Reader<ArchivedFile> = shape({
  name: string,
  first: logIndex,
  last: logIndex,
  firstMs: wholeNumber,
  lastMs: wholeNumber,
  earliestNanos: string,
  latestNanos: string,
  spans: wholeNumber,
  bytes: wholeNumber,
  filterBytes: wholeNumber,
  sha256: string,
  filterSha256: string,
  cleanTo: logIndex,
  tree: optional(shape({ root: string, leaves: wholeNumber } satisfies ReadersOf<MerkleTreeHead>)),
  keepUntilMs: optional(wholeNumber),
  ruleMatches: optional(dictionary(string, wholeNumber)),
} satisfies ReadersOf<ArchivedFile>);

/** A retention rule from --archive-keep: traces that involve `service` are kept for `days`. */
export interface KeepRule {
  /** `*` matches all services. */
  readonly service: string;
  readonly days: number;
  /** Absent if the rule applies to all tenants. */
  readonly tenant?: string;
}

/**
 * Determines where a file ends and which folder a trace goes to. The settings are in the log because all nodes must
 * make the same decisions.
 */
export interface ArchiveSettings {
  /** The archiving interval. */
  readonly everyMs: number;
  /** The retention rules. If empty, all traces are kept indefinitely. */
  readonly keep: readonly KeepRule[];
  /** The rules of --archive-rules, if there are any. */
  readonly queryRules?: RecordedQueryRules;
  /** Has no effect. Only in entries of 1.2.0 and older, which a snapshot of the journal must reproduce. */
  readonly traceWindowMs?: number;
  /** Whether files get a Merkle tree. Defaults to false. */
  readonly proofs?: boolean;
  /** Absent in entries from before format level 15. See src/archive/filter-file.ts. */
  readonly omitsAttributeFilter?: boolean;
  /**
   * Present once the cluster has had tenants. Proofs then do not disclose this entry's payload
   * (src/archive/proofs/entry-digest.ts).
   */
  readonly hasTenants?: boolean;
}

export const hasTenantRules = ({ keep }: ArchiveSettings): boolean => keep.some(({ tenant }) => tenant !== undefined);

export const keepRules = list(
  shape({ service: string, days: wholeNumber, tenant: optional(string) } satisfies ReadersOf<KeepRule>),
);

const settings = shape({
  everyMs: wholeNumber,
  keep: keepRules,
  queryRules: optional(recordedQueryRules),
  traceWindowMs: optional(wholeNumber),
  proofs: optional(boolean),
  omitsAttributeFilter: optional(boolean),
  hasTenants: optional(boolean),
} satisfies ReadersOf<ArchiveSettings>);

/**
 * A legal hold, which keeps a trace from expiring in the archive. A trace can have several holds with different
 * tickets.
 */
export interface Hold {
  /** 32 hex digits. */
  readonly traceId: string;
  /** The tenant whose trace is held. Absent for the default tenant. */
  readonly tenant?: string;
  /** The reason for the hold, for example a case number. */
  readonly ticket: string;
  readonly sinceMs: number;
  /** The client that requested the hold. */
  readonly by: string;
}
const holdKeyFields = { traceId: string, tenant: optional(string), ticket: string };

export const storedHold: Reader<Hold> = shape({
  ...holdKeyFields,
  sinceMs: wholeNumber,
  by: string,
} satisfies ReadersOf<Hold>);

/** A file in the object store that a take-over could not adopt. */
export interface SkippedFile {
  readonly name: string;
  readonly reason: string;
}

/** The digests of consecutive journal entries, from which checkpoints and proofs are computed. */
const digestRun = shape({
  /** The number of earlier entries, and the checkpoint hash after them in hex. */
  position: wholeNumber,
  hash: string,
  /** The concatenated digests in base64. */
  digests: string,
});
export type DigestRun = Read<typeof digestRun>;

/** A journal entry that a snapshot preserves. */
const retainedEntry = shape({
  index: logIndex,
  /** The encoded record, without the files that are no longer needed. */
  record: string,
  /** The entry's position in the checkpoint hash chain. Absent if no proof needs the entry. */
  position: optional(wholeNumber),
  /** The original payload, if a proof needs it and it differs from `record`. */
  payload: optional(string),
});
export type RetainedEntry = Read<typeof retainedEntry>;

const commonFields = {
  /** The cluster epoch (see `getClusterEpoch`). */
  epoch: string,
  /** The previous `archive` entry, not counting `holds` entries. Its index is 0 if there is none. */
  previous: storedEntryRef,
  /** The previous `holds` entry. Absent if there is none, or if this entry is a snapshot of all holds. */
  holds: optional(storedEntryRef),
  /** The log is archived through this index. */
  to: logIndex,
  /** The settings for files that start after this entry. */
  settings,
};

/** A discriminated union whose `what` field is the record type. */
const archiveRecord = variants(
  'what',
  {
    /** Archiving starts. From this entry on, no entry expires before it is archived. */
    begin: {},
    /** The spans of the entries [first, to] are in `files`, which is empty if those entries have no spans. */
    files: { first: logIndex, files: list(archivedFile) },
    /**
     * Records a purge: the files in `names` were rewritten as `files`, without the deleted traces. Every file listed so
     * far is now purged of the deletions through the log index `cleanTo`, including files that contained none of the
     * traces.
     */
    clean: {
      names: list(string),
      files: list(archivedFile),
      cleanTo: logIndex,
      atMs: wholeNumber,
      /** Present if an operator accepted that spans of `names` are gone. */
      isLoss: optional(boolean),
      /** Only within a snapshot: the number of purged files that `names` omits. */
      omittedNames: optional(wholeNumber),
    },
    /**
     * The files in `names` have reached the end of their retention. They are no longer read, and the leader deletes
     * them. Their held traces are preserved in `held`, one trace per file. It also lists the revisions that
     * keep longer-lived traces (`keepUntilMs`).
     */
    expire: { names: list(string), held: list(archivedFile) },
    /**
     * Changes to the legal holds. `holdsBack` is unrelated to legal holds: it is true if log entries must be archived
     * before they expire. The record repeats its previous value, because a hold can be released after archiving has
     * stopped.
     */
    holds: {
      added: list(storedHold),
      ended: list(shape(holdKeyFields)),
      holdsBack: boolean,
    },
    /** An operator chose to skip archiving the entries [first, to]. */
    skip: { first: logIndex },
    /** Archiving stops, and the log expires as if there were no archive. */
    stop: {},
    /**
     * Written by a recovery or a restore. The new cluster reads the files
     * listed in the journal, but writes nothing to the archive until it has taken it over (rule J8 in
     * docs/protocol.md). `cluster` is the previous cluster. `holdsAsOf` is the last entry of the previous log that this
     * cluster has; it is absent if some holds of that log were lost.
     */
    inherit: {
      cluster: string,
      atMs: wholeNumber,
      holdsBack: boolean,
      holdsAsOf: optional(shape({ term: wholeNumber, index: wholeNumber })),
    },
    /**
     * An operator requested a take-over, which the leader carries out. `from` is the cluster in the archive's marker at
     * that time, or null if there was no marker. With `inPlace`, no file is renamed. `acceptLoss` is absent below
     * format level 11.
     */
    'take-over': {
      from: nullable(string),
      inPlace: boolean,
      acceptLoss: optional(boolean),
      by: string,
      atMs: wholeNumber,
    },
    /**
     * Adds `files` to the journal and removes the files in `names`. Unlike with other records, the removed files are
     * never deleted from the object store.
     */
    adopt: { names: list(string), files: list(archivedFile), holdsBack: boolean },
    /** The take-over is complete, except for the listed files and warnings. */
    'taken-over': {
      skipped: list(shape({ name: string, reason: string } satisfies ReadersOf<SkippedFile>)),
      warnings: list(string),
    },
    /**
     * One part of a snapshot that replaces the chain up to the entry `through`. It takes effect with
     * its last part. `previousSnapshot` is the last part of the snapshot before it.
     */
    snapshot: {
      through: logIndex,
      isLast: boolean,
      previousSnapshot: optional(storedEntryRef),
      retained: list(retainedEntry),
      runs: list(digestRun),
    },
  },
  commonFields,
);
export type ArchiveRecord = Read<typeof archiveRecord>;

/** Validates the record first and throws `ShapeError`, because an undecodable entry would stop every node. */
export const encodeArchiveRecord = (record: ArchiveRecord): Uint8Array =>
  Buffer.from(JSON.stringify(archiveRecord(record)), 'utf8');

/** Throws `CorruptionError` if the payload is malformed. */
export function decodeArchiveRecord(payload: Uint8Array): ArchiveRecord {
  const location = 'archive entry';
  return validateFields(archiveRecord, parseJson(payload, location), location);
}

/** Returns the archive state after this entry. */
export function toArchiveState({ index, hash, payload }: Pick<Entry, 'index' | 'hash' | 'payload'>): ArchiveState {
  const record = decodeArchiveRecord(payload);
  const { epoch, to, what } = record;
  return { epoch, newest: { index, hash }, to, holdsBack: 'holdsBack' in record ? record.holdsBack : what !== 'stop' };
}
