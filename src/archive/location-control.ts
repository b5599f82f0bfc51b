/**
 * The operations on an archive's location that establish who owns it (rule J8 in docs/protocol.md). The writing process
 * implements them (process/writing-worker.ts).
 */
import { dayMs } from '../common/units.ts';
import type { ArchivedFile, Hold, SkippedFile } from '../store/log/archive-record.ts';

/** Identifies the cluster on whose behalf the writing process changes the location. */
export interface OwnerClaim {
  readonly cluster: string;
  /** True if the log has never listed a file, so the location may be new. */
  readonly isNew: boolean;
  /**
   * The name of the newest file. If the store has that file, the location belongs to this cluster even if its ownership
   * marker is missing.
   */
  readonly newestFileName: string | null;
  /** The epochs of this cluster and of all clusters whose files the log lists. */
  readonly epochs: readonly string[];
}

/**
 * Identifies a prefix of a cluster's log: the entries up to `index`, which the leader of `term` knew to be committed.
 */
export interface LogVersion {
  readonly epoch: string;
  readonly term: number;
  readonly index: number;
}

/** State that the owner mirrors into the location, so that a cluster restored from an older backup can catch up. */
export type PublishedState =
  | { readonly kind: 'holds'; readonly holds: readonly Hold[]; readonly asOf: LogVersion }
  | { readonly kind: 'files'; readonly files: readonly ArchivedFile[] }
  /** `list` is in the format of deletion-list.ts. */
  | { readonly kind: 'deletions'; readonly list: Uint8Array };

export interface LocationSurvey {
  /** Null if the location has no ownership marker. The writer `command` is `quorate archive write`. */
  readonly owner: { readonly cluster: string; readonly writer: 'nodes' | 'command' } | null;
  /** The names of the Parquet files that have a filter. */
  readonly names: readonly string[];
  readonly namesWithoutFilter: readonly string[];
  /**
   * Whether any cluster has published its state in this location. Only clusters that respect the fence publish state.
   */
  readonly hasState: boolean;
  /** The state that other clusters have published. */
  readonly publishedStates: readonly PublishedState[];
  readonly unreadableStateFiles: readonly SkippedFile[];
}

/** What has been written to the location under one epoch. */
export interface OwnState {
  /** The keys of the published objects that were known or could be read. */
  readonly keys: readonly string[];
  /** The contents of those that were not known. */
  readonly newStates: readonly PublishedState[];
  /** The last log index that any file covers, even an unpublished one. Determined only if `knownKeys` is null, else 0. */
  readonly lastFileIndex: number;
  /** Whether some objects were left for the next call, because a large message would block the node. */
  readonly hasMore: boolean;
}

export interface PublishRequest {
  readonly epoch: string;
  readonly state: PublishedState;
  /** The objects of this kind that stay as they are. */
  readonly keptKeys?: readonly string[] | 'all';
}

export interface PublishResult {
  /** The objects that have the state. For file records, there is one for each day, in the order of the files. */
  readonly keys: readonly string[];
  /** Whether one of `keptKeys` does not exist. Nothing has been removed then. */
  readonly lacksKeptObject: boolean;
}

/** File records are published by day, so that a new file rewrites only one small object. */
export const groupFilesByDay = (files: readonly ArchivedFile[]): Map<number, ArchivedFile[]> =>
  Map.groupBy(files, ({ firstMs }) => Math.floor(firstMs / dayMs));

/** The part of a file's record that can be derived from its bytes. */
export type FileContents = Omit<ArchivedFile, 'name' | 'first' | 'last' | 'firstMs' | 'lastMs' | 'cleanTo'>;

export interface LocationOperations {
  /** Reads the location's owner, file names and published state, without changing anything. */
  readonly survey: (request: { readonly epoch: string }) => Promise<LocationSurvey>;
  readonly readOwner: (request: object) => Promise<LocationSurvey['owner']>;
  readonly readOwnState: (request: {
    readonly epoch: string;
    readonly knownKeys: readonly string[] | null;
  }) => Promise<OwnState>;
  /**
   * Makes `cluster` the owner, and fences the clusters with these epochs. `from` is the ID of the expected previous
   * owner. Rejects unless the marker names `from` or `cluster`, so a repeated call cannot undo a later take-over.
   */
  readonly fence: (request: {
    readonly cluster: string;
    readonly from: string | null;
    readonly epochs: readonly string[];
  }) => Promise<void>;
  /**
   * Derives a file's record from its bytes, without changing anything. Rejects if the file or its filter cannot be
   * parsed.
   */
  readonly inspect: (request: { readonly name: string }) => Promise<FileContents>;
  /** Copies a file and its filter byte for byte, and then removes the originals. */
  readonly rename: (request: { readonly from: string; readonly to: string }) => Promise<void>;
  /** Replaces all published state of this kind, except objects that a repeated take-over needs. */
  readonly publish: (request: PublishRequest) => Promise<PublishResult>;
}

export type LocationRequest = {
  readonly [Name in keyof LocationOperations]: { readonly operation: Name } & Parameters<LocationOperations[Name]>[0];
}[keyof LocationOperations];

export interface LocationControl extends LocationOperations {
  /** Makes every later write and removal by the worker first check that this cluster owns the location. */
  readonly enforceOwnership: (getClaim: () => OwnerClaim) => void;
}
