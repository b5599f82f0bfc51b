/**
 * Opens the location of an archive, and enforces that only its owner changes it (rule J8). The marker, `quorate-archive.json`, names the
 * owner. A directory without it may be a disk that is not mounted, and the archive would fill the disk below it.
 *
 * A take-over also leaves an object in `fences/` for each previous owner, so that losing the marker does not let one of them return.
 */
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { lostAndFound } from '../../../platform/real/new-directory.ts';
import { ignoreNotFound } from '../../../platform/real/system-error.ts';
import { getClusterEpoch } from '../../../store/epoch.ts';
import type { LocationOperations, OwnerClaim } from '../../location-control.ts';
import { listEpochs } from '../../ownership.ts';
import { parseKey } from '../../sweep.ts';
import { BucketPlace } from './bucket-place.ts';
import { DirectoryPlace, unfinished } from './directory-place.ts';
import { isDraft } from './drafts.ts';
import { type ObjectStore, markerKey, ObjectStoreError } from './place.ts';

const markerBytesMax = 65_536;
const formatVersion = 1;
const ownFolders = ['spans', 'filters', 'state', 'fences'];

const fenceKey = (epoch: string): string => `fences/${epoch}.json`;

/** `name`: a directory, or `s3://BUCKET/PREFIX`. New files are in the directory `scratch` until they are uploaded. */
export const placeAt = (name: string, scratch = tmpdir()): ObjectStore =>
  name.startsWith('s3://') ? new BucketPlace(name, scratch) : new DirectoryPlace(name);

interface Marker {
  /** The id of the cluster whose spans are there. */
  readonly cluster: string;
  /** The nodes with --archive, or `quorate archive write`. */
  readonly writer: 'nodes' | 'command';
}

/** null: nobody has written there yet. Throws PlaceError. */
export async function markerOf(place: ObjectStore): Promise<Marker | null> {
  const marker = await place.read(markerKey, 0, markerBytesMax);
  if (marker === null) return null;
  let read: Partial<Marker> & { readonly format?: unknown } = {};
  try {
    read = JSON.parse(Buffer.from(marker).toString()) as typeof read;
  } catch {
    // The sentence below says it.
  }
  const { cluster, writer, format } = read;
  if (typeof format === 'number' && format > formatVersion)
    throw new ObjectStoreError(`A newer version of Quorate writes to ${place.name}. Use that version.`);
  if (cluster === undefined || writer === undefined)
    throw new ObjectStoreError(
      `${markerKey} in ${place.name} is damaged. Put it back from a copy, or choose another place.`,
    );
  return { cluster, writer };
}

const putJson = (place: ObjectStore, key: string, value: object): Promise<void> =>
  place.putBytes(key, Buffer.from(`${JSON.stringify(value)}\n`));

const writeMarker = (place: ObjectStore, { cluster, writer }: Marker): Promise<void> =>
  putJson(place, markerKey, { format: formatVersion, cluster, writer });

/** The names of the archive files in a folder. */
export async function listNames(place: ObjectStore, folder: 'spans/' | 'filters/'): Promise<readonly string[]> {
  const keys: string[] = [];
  for await (const { key } of place.list(folder)) keys.push(key);
  return keys.flatMap((key) => parseKey(key) ?? []);
}

/**
 * Throws PlaceError unless this writer may write for this cluster there. Writes the marker if the archive is new, or if the marker is
 * missing although the location is demonstrably this cluster's.
 */
export async function claimPlace(
  place: ObjectStore,
  claim: Marker & Pick<OwnerClaim, 'isNew'> & Partial<OwnerClaim>,
): Promise<void> {
  const { cluster, writer, isNew, newest = null, epochs = [getClusterEpoch(cluster)] } = claim;
  const found = await markerOf(place);
  if (writer === 'nodes' && (await place.read(fenceKey(getClusterEpoch(cluster)), 0, markerBytesMax)) !== null)
    throw new ObjectStoreError(
      `${found === null || found.cluster === cluster ? 'Another cluster' : `The cluster ${found.cluster}`} has taken over the archive in ${place.name}, so this cluster no longer changes it. Stop this cluster if that one replaces it.`,
    );
  if (found !== null && found.cluster !== cluster)
    throw new ObjectStoreError(
      `${place.name} has the archive of the cluster ${found.cluster}, and this is the cluster ${cluster}. Choose another place.${writer === 'nodes' ? ' If this cluster was restored or recovered from that one, run `quorate archive take-over`.' : ''}`,
    );
  if (found?.writer === writer) return;
  if (found !== null)
    throw new ObjectStoreError(
      writer === 'command'
        ? `The nodes of the cluster write to ${place.name} by themselves. To have another archive, choose another place.`
        : `\`quorate archive write\` has written to ${place.name}. Choose another place for --archive, so that no span is there twice.`,
    );
  if (isNew) await assertNoOtherFiles(place, ['state']);
  const names = await listNames(place, 'spans/');
  if (!isNew && (newest === null || !names.includes(newest)))
    throw new ObjectStoreError(
      `${place.name} has no ${markerKey}, although spans were archived there. Mount its disk, or correct the place. If a lifecycle rule deleted the files, remove the rule and run \`quorate archive take-over\`.`,
    );
  if (listEpochs(names).some((epoch) => !epochs.includes(epoch)))
    throw new ObjectStoreError(
      `${place.name} has no ${markerKey}, and has files of another cluster. Choose another place, or run \`quorate archive take-over\` if this cluster replaces that one.`,
    );
  await writeMarker(place, claim);
}

/** Returns a view of the location that calls `claimPlace` before each change. Without a claim, returns the location itself. */
export function guardPlace(place: ObjectStore, claim: OwnerClaim | null): ObjectStore {
  if (claim === null) return place;
  const guarded =
    <Args extends unknown[], Result>(change: (...args: Args) => Promise<Result>) =>
    async (...args: Args): Promise<Result> => {
      await claimPlace(place, { ...claim, writer: 'nodes' });
      return change(...args);
    };
  return {
    name: place.name,
    abandon: () => place.abandon(),
    read: (...args) => place.read(...args),
    list: (prefix) => place.list(prefix),
    checkAvailable: async () => place.checkAvailable?.(),
    draft: guarded(place.draft.bind(place)),
    removeLeftDrafts: guarded(place.removeLeftDrafts.bind(place)),
    put: guarded(place.put.bind(place)),
    putBytes: guarded(place.putBytes.bind(place)),
    remove: guarded(place.remove.bind(place)),
    ...(place.removeVersions === undefined ? {} : { removeVersions: guarded(place.removeVersions.bind(place)) }),
    ...(place.removeVersionsOf === undefined ? {} : { removeVersionsOf: guarded(place.removeVersionsOf.bind(place)) }),
  };
}

/** See `LocationOperations.fence`. */
export async function fencePlace(
  place: ObjectStore,
  { cluster, from, epochs }: Parameters<LocationOperations['fence']>[0],
): Promise<void> {
  const found = await markerOf(place);
  const owner = found?.cluster ?? null;
  if (owner !== from && owner !== cluster)
    throw new ObjectStoreError(
      `${place.name} now belongs to ${owner === null ? 'no cluster' : `the cluster ${owner}`}, which differs from when the take-over was requested. Check --archive on all nodes, and run \`quorate archive take-over\` again.`,
    );
  if (found === null) await assertNoOtherFiles(place, ownFolders);
  const own = getClusterEpoch(cluster);
  for (const epoch of new Set(from === null ? epochs : [getClusterEpoch(from), ...epochs]))
    if (epoch !== own) await putJson(place, fenceKey(epoch), { takenOverBy: cluster });
  await writeMarker(place, { cluster, writer: 'nodes' });
  await place.remove(fenceKey(own));
}

/** Throws PlaceError for a directory that has files of somebody else. A first write that was interrupted may have left drafts. */
async function assertNoOtherFiles({ name }: ObjectStore, allowed: readonly string[]): Promise<void> {
  if (name.startsWith('s3://')) return;
  for (const one of (await readdir(name).catch(ignoreNotFound)) ?? [])
    if (
      one !== lostAndFound &&
      !allowed.includes(one) &&
      !(one === unfinished && (await hasOnlyDrafts(join(name, one))))
    )
      throw new ObjectStoreError(`${name} has other files. Give an empty directory, or one that does not exist yet.`);
}

const hasOnlyDrafts = (path: string): Promise<boolean> =>
  readdir(path).then(
    (found) => found.every(isDraft),
    () => false,
  );
