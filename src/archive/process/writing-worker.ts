/** The process that writes the files of the archive. It ends with the node that started it. */
import { readdirSync } from 'node:fs';
import { setPriority } from 'node:os';
import { realCodec } from '../../platform/real/codec.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { filterKey } from '../file-name.ts';
import type { LocationRequest, LocationSurvey, OwnerClaim } from '../location-control.ts';
import { removeRanges, sweep, type SweepStore } from '../sweep.ts';
import { inspectFile, renameFile } from './adopt-file.ts';
import { cleanFile } from './clean-file.ts';
import { FileReader } from './file-reader.ts';
import { copyTraces } from './held-copies.ts';
import { claimPlace, fencePlace, guardPlace, listNames, markerOf, placeAt } from './object-store/open-place.ts';
import type { ObjectStore } from './object-store/place.ts';
import { publishState, readPublishedState } from './published-state.ts';
import { type BlockEntry, writeFiles } from './range-writer.ts';
import { removeFiles } from './remove-files.ts';
import { VerifiedFiles } from './object-store/verified-files.ts';
import { emitEvent, type RequestContext, serveRequests } from './worker-rpc.ts';
import type { BlockSource, WriterRequest } from './writing-process.ts';

const niceness = 10;
const [, , location = '', scratch = '', urgent] = process.argv;
/** Change it only through `guardPlace`. */
const unguarded = placeAt(location, scratch);

// On Linux, each thread has a priority of its own. New ones inherit it.
const threads = process.platform === 'linux' ? readdirSync('/proc/self/task').map(Number) : [process.pid];
try {
  if (urgent === undefined) for (const thread of threads) setPriority(thread, niceness);
} catch {
  // This is not allowed here, as in the systemd unit, so the process keeps the priority of the node.
}

type Context = RequestContext<BlockSource>;

async function* pullBlocks({ pull }: Context, stream: BlockSource): AsyncGenerator<BlockEntry, void, undefined> {
  for (let source = stream; ; source = 'next') {
    const entries = (await pull(source)) as readonly BlockEntry[] | null;
    if (entries === null) return;
    yield* entries;
  }
}

/** One for each task, so that a task never relies on what an earlier one found. */
const verifiedFiles = (place: ObjectStore): VerifiedFiles => new VerifiedFiles(place, { listener: emitEvent });

async function find(place: ObjectStore, files: readonly ArchivedFile[]): Promise<readonly ArchivedFile[]> {
  const found: ArchivedFile[] = [];
  for (const file of files) if ((await verifiedFiles(place).verify(file)).length === 0) found.push(file);
  return found;
}

/** The store as a sweep sees it. A filter that can be neither verified nor derived counts as absent, so the sweep keeps what depends on it. */
function sweepStore(place: ObjectStore, files: readonly ArchivedFile[]): SweepStore {
  return {
    list: (prefix) => place.list(prefix),
    remove: (key) => place.remove(key),
    removeLeftDrafts: (isAll) => place.removeLeftDrafts(isAll),
    removeVersions: async (isMeant, newest) => place.removeVersions?.(isMeant, newest),
    async read(key, start, end) {
      const file = files.find((one) => filterKey(one.name) === key);
      if (file === undefined) return null;
      try {
        return (await new FileReader({ files: verifiedFiles(place), duckdb: null, scratch }).filter(file)).subarray(
          start,
          end,
        );
      } catch (error) {
        if (error instanceof ArchiveFileError) return null;
        throw error;
      }
    },
  };
}

async function handleRequest(request: WriterRequest, context: Context): Promise<unknown> {
  const { claim } = request;
  const place = guardPlace(unguarded, claim);
  switch (request.kind) {
    case 'control':
      return controlLocation(unguarded, claim, request.request);
    case 'write': {
      const { task } = request;
      await claimPlace(unguarded, { cluster: task.cluster, isNew: task.isNew, ...claim, writer: 'nodes' });
      return writeFiles(place, realCodec, {
        ...task,
        entries: () => pullBlocks(context, 'blocks'),
        around: () => pullBlocks(context, 'around'),
      });
    }
    case 'clean':
      return cleanFile(verifiedFiles(place), request.task);
    case 'sweep':
      return sweep(sweepStore(place, request.files), request.task);
    case 'remove-ranges':
      return removeRanges(place, request.ranges);
    case 'copy':
      return copyTraces(verifiedFiles(place), realCodec, request.file, request.traceIds);
    case 'find':
      return find(place, request.files);
    default: {
      const warning = await removeFiles(verifiedFiles(place), request.files, request.copies);
      return emitEvent({ kind: 'removed', warning });
    }
  }
}

serveRequests(handleRequest, () => {
  unguarded.abandon();
  process.exit();
});

/** `place` is not guarded: a take-over has to write the marker before this cluster owns the location. */
function controlLocation(place: ObjectStore, claim: OwnerClaim | null, request: LocationRequest): Promise<unknown> {
  if (request.operation === 'survey') return surveyLocation(place, request.epoch);
  if (request.operation === 'fence') return fencePlace(place, request);
  if (request.operation === 'inspect') return inspectFile(place, request.name);
  if (request.operation === 'rename') return renameFile(guardPlace(place, claim), request.from, request.to);
  return publishState(guardPlace(place, claim), request.epoch, request.state);
}

async function surveyLocation(place: ObjectStore, epoch: string): Promise<LocationSurvey> {
  const owner = await markerOf(place);
  // A filter is written before its Parquet file, so list it afterward.
  const names = await listNames(place, 'spans/');
  const filters = new Set(await listNames(place, 'filters/'));
  return {
    owner,
    names: names.filter((name) => filters.has(name)),
    namesWithoutFilter: names.filter((name) => !filters.has(name)),
    ...(await readPublishedState(place, epoch)),
  };
}
