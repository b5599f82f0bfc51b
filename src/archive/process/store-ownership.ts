/**
 * Opens an archive's object store, and enforces that only its owner changes it (rule J8 in docs/protocol.md). The
 * marker, `quorate-archive.json`, names the owner. A directory without a marker may be the mount point of an unmounted
 * disk, where the archive would fill the underlying file system.
 *
 * A take-over also leaves an object in `fences/` for each previous owner, so that a lost marker does not let any of
 * them resume writing.
 */
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { lostAndFound } from '../../platform/real/new-directory.ts';
import type { OutboundOptions } from '../../platform/real/outbound-fetch.ts';
import { ignoreNotFound } from '../../platform/real/system-error.ts';
import { getClusterEpoch } from '../../store/epoch.ts';
import { parquetPrefixes } from '../file-name.ts';
import type { LocationOperations, OwnerClaim } from '../location-control.ts';
import { listEpochs } from '../ownership.ts';
import { parseObjectKey } from '../sweep.ts';
import { BucketStore } from '../../object-store/bucket-store.ts';
import { DirectoryStore, tempDirectoryName } from '../../object-store/directory-store.ts';
import { isTempFile } from '../../object-store/temp-files.ts';
import { type ObjectStore, backupMarkerKey, markerKey, ObjectStoreError } from '../../object-store/object-store.ts';

const maxMarkerBytes = 65_536;
const formatVersion = 1;
const archiveDirectories = ['spans', 'logs', 'filters', 'state', 'fences'];

const toFenceKey = (epoch: string): string => `fences/${epoch}.json`;

/** `name` is a directory or `s3://BUCKET/PREFIX`. New files are kept in `scratchDirectory` until they are uploaded. */
export const openObjectStore = (
  name: string,
  scratchDirectory = tmpdir(),
  options: OutboundOptions = {},
): ObjectStore =>
  name.startsWith('s3://') ? new BucketStore(name, scratchDirectory, process.env, options) : new DirectoryStore(name);

interface OwnershipMarker {
  /** The ID of the cluster that owns the archive. */
  readonly cluster: string;
  /** Whether the archive is written by nodes with --archive, or by `quorate archive write`. */
  readonly writer: 'nodes' | 'command';
}

/** Returns null if the store has no marker. Throws `ObjectStoreError`. */
export async function readMarker(store: ObjectStore): Promise<OwnershipMarker | null> {
  const bytes = await store.read(markerKey, 0, maxMarkerBytes);
  if (bytes === null) return null;
  let parsedMarker: Partial<OwnershipMarker> & { readonly format?: unknown } = {};
  try {
    parsedMarker = JSON.parse(Buffer.from(bytes).toString()) as typeof parsedMarker;
  } catch {
    // The check below reports the marker as invalid.
  }
  const { cluster, writer, format } = parsedMarker;
  if (typeof format === 'number' && format > formatVersion)
    throw new ObjectStoreError(`${store.name} was written by a newer version of Quorate: use that version`);
  if (cluster === undefined || writer === undefined)
    throw new ObjectStoreError(
      `${markerKey} in ${store.name} is corrupt: restore it from a copy, or choose another location`,
    );
  return { cluster, writer };
}

/** Like `readMarker`, but also throws if the cluster that the marker names has been fenced. */
export async function readUnfencedMarker(store: ObjectStore): Promise<OwnershipMarker | null> {
  const marker = await readMarker(store);
  if (marker !== null && (await store.read(toFenceKey(getClusterEpoch(marker.cluster)), 0, maxMarkerBytes)) !== null)
    throw new ObjectStoreError(`another cluster has begun to take over ${store.name}`);
  return marker;
}

const putJson = (store: ObjectStore, key: string, value: object): Promise<void> =>
  store.putBytes(key, Buffer.from(`${JSON.stringify(value)}\n`));

const writeMarker = (store: ObjectStore, { cluster, writer }: OwnershipMarker): Promise<void> =>
  putJson(store, markerKey, { format: formatVersion, cluster, writer });

/** Returns the names of the archive files under these prefixes. */
export async function listArchiveFileNames(
  store: ObjectStore,
  prefixes: readonly string[],
): Promise<readonly string[]> {
  const keys: string[] = [];
  for (const prefix of prefixes) for await (const { key } of store.list(prefix)) keys.push(key);
  return keys.flatMap((key) => parseObjectKey(key) ?? []);
}

/**
 * Throws `ObjectStoreError` unless this writer may write to the store for this cluster. Writes the marker if the
 * archive is new, or if the marker is missing although the store demonstrably belongs to this cluster.
 */
export async function claimStore(
  store: ObjectStore,
  claim: OwnershipMarker & Pick<OwnerClaim, 'isNew'> & Partial<OwnerClaim>,
): Promise<void> {
  const { cluster, writer, isNew, newestFileName = null, epochs = [getClusterEpoch(cluster)] } = claim;
  const marker = await readMarker(store);
  if (writer === 'nodes' && (await store.read(toFenceKey(getClusterEpoch(cluster)), 0, maxMarkerBytes)) !== null)
    throw new ObjectStoreError(
      `${marker === null || marker.cluster === cluster ? 'another cluster' : `cluster ${marker.cluster}`} has taken over the archive in ${store.name}, so this cluster can no longer modify it: stop this cluster if it has been replaced`,
    );
  if (marker !== null && marker.cluster !== cluster)
    throw new ObjectStoreError(
      `${store.name} contains the archive of cluster ${marker.cluster}, but this is cluster ${cluster}: choose another location${writer === 'nodes' ? ', or run `quorate archive take-over` if this cluster was restored or recovered from that one' : ''}`,
    );
  if (marker?.writer === writer) return;
  if (marker !== null)
    throw new ObjectStoreError(
      writer === 'command'
        ? `the cluster's nodes already archive to ${store.name}: choose another location for a second archive`
        : `${store.name} was written by \`quorate archive write\`: choose another location for --archive to avoid duplicate spans`,
    );
  if (isNew && (await store.read(backupMarkerKey, 0, maxMarkerBytes)) !== null)
    throw new ObjectStoreError(`${store.name} contains a backup: choose a separate prefix or bucket for the archive`);
  if (isNew) await assertNoOtherFiles(store, ['state']);
  const names = await listArchiveFileNames(store, parquetPrefixes);
  if (!isNew && (newestFileName === null || !names.includes(newestFileName)))
    throw new ObjectStoreError(
      `${store.name} has no ${markerKey}, although spans were archived there. Mount its disk or check the location. If a lifecycle rule deleted the files, remove the rule and run \`quorate archive take-over\`.`,
    );
  if (listEpochs(names).some((epoch) => !epochs.includes(epoch)))
    throw new ObjectStoreError(
      `${store.name} has no ${markerKey} and contains files from another cluster: choose another location, or run \`quorate archive take-over\` if this cluster replaces that one`,
    );
  await writeMarker(store, claim);
}

/** Wraps the store so that it calls `claimStore` before each change. Without a claim, returns the store unchanged. */
export function guardStore(store: ObjectStore, claim: OwnerClaim | null): ObjectStore {
  if (claim === null) return store;
  const withOwnershipCheck =
    <Args extends unknown[], Result>(mutate: (...args: Args) => Promise<Result>) =>
    async (...args: Args): Promise<Result> => {
      await claimStore(store, { ...claim, writer: 'nodes' });
      return mutate(...args);
    };
  return {
    name: store.name,
    tempFileMode: store.tempFileMode,
    removeTempFilesSync: () => store.removeTempFilesSync(),
    read: (...args) => store.read(...args),
    list: (prefix) => store.list(prefix),
    checkAvailable: () => store.checkAvailable(),
    createTempPath: withOwnershipCheck(store.createTempPath.bind(store)),
    removeStaleTempFiles: withOwnershipCheck(store.removeStaleTempFiles.bind(store)),
    putFile: withOwnershipCheck(store.putFile.bind(store)),
    putBytes: withOwnershipCheck(store.putBytes.bind(store)),
    remove: withOwnershipCheck(store.remove.bind(store)),
    ...(store.removeVersions && { removeVersions: withOwnershipCheck(store.removeVersions.bind(store)) }),
    ...(store.removeAllVersions && { removeAllVersions: withOwnershipCheck(store.removeAllVersions.bind(store)) }),
  };
}

/** Makes `cluster` the owner, and fences the previous owners. Implements `LocationOperations.fence`. */
export async function fenceStore(
  store: ObjectStore,
  { cluster, from: previousOwner, epochs }: Parameters<LocationOperations['fence']>[0],
): Promise<void> {
  const marker = await readMarker(store);
  const owner = marker?.cluster ?? null;
  if (owner !== previousOwner && owner !== cluster)
    throw new ObjectStoreError(
      `the owner of ${store.name} changed to ${owner === null ? 'no cluster' : `cluster ${owner}`} after the take-over was requested: check --archive on all nodes, then run \`quorate archive take-over\` again`,
    );
  if (marker === null) await assertNoOtherFiles(store, archiveDirectories);
  const ownEpoch = getClusterEpoch(cluster);
  for (const epoch of new Set(previousOwner === null ? epochs : [getClusterEpoch(previousOwner), ...epochs]))
    if (epoch !== ownEpoch) await putJson(store, toFenceKey(epoch), { takenOverBy: cluster });
  await writeMarker(store, { cluster, writer: 'nodes' });
  await store.remove(toFenceKey(ownEpoch));
}

/**
 * Throws `ObjectStoreError` if a directory contains unrelated files. Temporary files from an interrupted first write
 * are allowed.
 */
async function assertNoOtherFiles({ name }: ObjectStore, allowedNames: readonly string[]): Promise<void> {
  if (name.startsWith('s3://')) return;
  for (const entry of (await readdir(name).catch(ignoreNotFound)) ?? [])
    if (
      entry !== lostAndFound &&
      !allowedNames.includes(entry) &&
      !(entry === tempDirectoryName && (await hasOnlyTempFiles(join(name, entry))))
    )
      throw new ObjectStoreError(`${name} contains unrelated files: use an empty or new directory`);
}

const hasOnlyTempFiles = (path: string): Promise<boolean> =>
  readdir(path).then(
    (names) => names.every(isTempFile),
    () => false,
  );
