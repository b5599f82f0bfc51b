/** The child process that writes archive files. It exits with the node that started it. */
import { readdirSync } from 'node:fs';
import { setPriority } from 'node:os';
import { realCodec } from '../../platform/real/codec.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { parquetPrefixes } from '../file-name.ts';
import type { LocationRequest, LocationSurvey } from '../location-control.ts';
import { removeRanges, sweepOrphans, type SweepStore } from '../sweep.ts';
import { inspectFile, renameFile } from './adopt-file.ts';
import { purgeFile } from './purge-file.ts';
import { createLookupReader } from './file-reader.ts';
import { copyHeldTraces } from './held-copies.ts';
import {
  claimStore,
  fenceStore,
  guardStore,
  listArchiveFileNames,
  readMarker,
  readUnfencedMarker,
  openObjectStore,
} from './store-ownership.ts';
import type { ObjectStore } from '../../object-store/object-store.ts';
import { publishState, readOwnState, readPublishedState } from './published-state.ts';
import { type BlockEntry, writeRangeFiles } from './range-writer.ts';
import { findSharedTraces } from './shared-traces.ts';
import { removeFiles } from './remove-files.ts';
import { VerifyingReader } from './verifying-reader.ts';
import { emitEvent, reportFatalError, type RequestContext, serveRequests } from './worker-rpc.ts';
import type { BlockStreamSelector, WriterInput, WriterRequest } from './writing-process.ts';

const niceness = 10;
const [, , location = '', scratchDirectory = '', urgentFlag] = process.argv;
/** Wrap this store with `guardStore` before changing it, so that ownership is checked. */
const unguardedStore = openObjectStore(location, scratchDirectory);

// On Linux, each thread has its own priority, which new threads inherit.
const threadIds = process.platform === 'linux' ? readdirSync('/proc/self/task').map(Number) : [process.pid];
try {
  if (urgentFlag === undefined) for (const threadId of threadIds) setPriority(threadId, niceness);
} catch {
  // Changing the priority may be forbidden, as in the systemd unit. The process then keeps the node's priority.
}

type Context = RequestContext<WriterInput>;

async function* pullBlocks(
  { pull }: Context,
  stream: BlockStreamSelector,
): AsyncGenerator<BlockEntry, void, undefined> {
  for (let selector = stream; ; selector = 'next') {
    const entries = (await pull(selector)) as readonly BlockEntry[] | null;
    if (entries === null) return;
    yield* entries;
  }
}

/** Each task gets a new reader, so that the task never relies on the results of an earlier verification. */
const createVerifyingReader = (store: ObjectStore): VerifyingReader =>
  new VerifyingReader(store, { listener: emitEvent });

async function selectIntactFiles(store: ObjectStore, files: readonly ArchivedFile[]): Promise<ArchivedFile[]> {
  const intactFiles: ArchivedFile[] = [];
  for (const file of files) if ((await createVerifyingReader(store).verify(file)).length === 0) intactFiles.push(file);
  return intactFiles;
}

/**
 * Adapts the store for a sweep. A filter file that can be neither verified nor rebuilt counts as absent, so the sweep
 * keeps any copies of held traces that may come from its Parquet file.
 */
function createSweepStore(store: ObjectStore, { pull }: Context): SweepStore {
  return {
    list: (prefix) => store.list(prefix),
    remove: (key) => store.remove(key),
    removeStaleTempFiles: (includeRecent) => store.removeStaleTempFiles(includeRecent),
    removeVersions: async (matches, recentKey) => store.removeVersions?.(matches, recentKey),
    async read(key, start, end) {
      const file = (await pull({ filterKey: key })) as ArchivedFile | null;
      if (file === null) return null;
      try {
        return (await createLookupReader(createVerifyingReader(store)).readFilterPrefix(file)).subarray(start, end);
      } catch (error) {
        if (error instanceof ArchiveFileError) return null;
        throw error;
      }
    },
  };
}

async function handleRequest(request: WriterRequest, context: Context): Promise<unknown> {
  const { claim } = request;
  const store = guardStore(unguardedStore, claim);
  switch (request.kind) {
    case 'control':
      return controlLocation(store, request.request);
    case 'write': {
      const { task } = request;
      await claimStore(unguardedStore, { cluster: task.cluster, isNew: task.isNewArchive, ...claim, writer: 'nodes' });
      return writeRangeFiles(store, realCodec, {
        ...task,
        entries: () => pullBlocks(context, 'blocks'),
        adjacentEntries: () => pullBlocks(context, 'adjacent'),
      });
    }
    case 'clean':
      return purgeFile(createVerifyingReader(store), request.task);
    case 'sweep':
      return sweepOrphans(createSweepStore(store, context), request.task);
    case 'remove-ranges':
      return removeRanges(store, request.ranges);
    case 'copy':
      return copyHeldTraces(createVerifyingReader(store), realCodec, request.file, request.traces);
    case 'find-shared':
      return findSharedTraces(createVerifyingReader(store), request.file, request.otherFiles);
    case 'find':
      return selectIntactFiles(store, request.files);
    default: {
      const warning = await removeFiles(createVerifyingReader(store), request.files, request.copies);
      return emitEvent({ kind: 'removed', warning });
    }
  }
}

serveRequests(handleRequest, () => {
  unguardedStore.removeTempFilesSync();
  process.exit();
});

// `parquet-wasm` panics in a background task if it cannot read or decode a file, so no caller can catch the error. A
// read fails when a new leader deletes this process's temporary files.
process.on('uncaughtException', (error) =>
  reportFatalError(
    error.name === 'RuntimeError'
      ? 'the Parquet library failed: the file is corrupt, or its temporary copy was deleted'
      : (error.stack ?? error.message),
  ),
);

function controlLocation(store: ObjectStore, request: LocationRequest): Promise<unknown> {
  if (request.operation === 'survey') return surveyLocation(store, request.epoch);
  if (request.operation === 'readOwner') return readUnfencedMarker(store);
  if (request.operation === 'readOwnState') return readOwnState(store, request);
  // A take-over has to write the marker before this cluster owns the location.
  if (request.operation === 'fence') return fenceStore(unguardedStore, request);
  if (request.operation === 'inspect') return inspectFile(store, request.name);
  if (request.operation === 'rename') return renameFile(store, request.from, request.to);
  return publishState(store, request);
}

async function surveyLocation(store: ObjectStore, epoch: string): Promise<LocationSurvey> {
  const owner = await readMarker(store);
  // A filter is written before its Parquet file, so list the filters second.
  const names = await listArchiveFileNames(store, parquetPrefixes);
  const namesWithFilter = new Set(await listArchiveFileNames(store, ['filters/']));
  return {
    owner,
    names: names.filter((name) => namesWithFilter.has(name)),
    namesWithoutFilter: names.filter((name) => !namesWithFilter.has(name)),
    ...(await readPublishedState(store, epoch)),
  };
}
