/**
 * Copies the spans of a running cluster into Parquet files, and adds only those that the archive lacks. A file ends at
 * a size limit, or at the end of the hour in which its spans were stored.
 */
import { pluralize } from '../../../common/format.ts';
import { parseFileRange } from '../../../archive/file-name.ts';
import { claimStore, readMarker, openObjectStore } from '../../../archive/process/object-store/store-ownership.ts';
import type { ObjectStore } from '../../../archive/process/object-store/object-store.ts';
import { writeRangeFiles } from '../../../archive/process/range-writer.ts';
import { hourMs, MiB } from '../../../common/units.ts';
import { realCodec } from '../../../platform/real/codec.ts';
import { asIndex, type Entry, type LogIndex } from '../../../raft/types.ts';
import { getClusterEpoch } from '../../../store/epoch.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';
import { type LogSegment, readSegment } from '../../../store/log/log-segment.ts';
import { fetchChunks } from '../../client/fetch-json.ts';
import { ProgressBar } from '../../output/progress-bar.ts';

/**
 * This much log data produces a Parquet file of about 100 MB. One response of a node can hold more than that, so each
 * file needs only one request.
 */
const maxLogBytesPerFile = 128 * MiB;

export async function addNewSpans(url: string, location: string): Promise<void> {
  const store = openObjectStore(location);
  for (const signal of ['SIGINT', 'SIGTERM'])
    process.on(signal, () => {
      store.removeTempFilesSync();
      process.stderr.write('Interrupted. The archive contains only complete files. Run the command again to resume.\n');
      process.exit(130);
    });
  const bar = new ProgressBar();
  const files: ArchivedFile[] = [];
  const sumField = (field: 'spans' | 'bytes'): number => files.reduce((total, file) => total + file[field], 0);
  let afterIndex = await findResumeIndex(url, store);
  let [targetIndex, mode] = [Number.POSITIVE_INFINITY, ''];
  for (;;) {
    bar.showStatus(`${pluralize(sumField('spans'), 'span')} written`);
    const addedFile = await addArchiveFile(url, store, afterIndex);
    if (addedFile.file !== null) files.push(addedFile.file);
    // Entries that are committed during this run are left for the next one.
    targetIndex = Math.min(targetIndex, addedFile.commitIndex);
    ({ mode } = addedFile);
    if (addedFile.lastIndex >= targetIndex) break;
    afterIndex = addedFile.lastIndex;
  }
  bar.clear();
  process.stdout.write(
    files.length === 0
      ? `${url} has no new spans for ${location}.\n`
      : `Added ${pluralize(sumField('spans'), 'span')} to ${location} (${pluralize(files.length, 'file')}, ${(sumField('bytes') / 1e6).toFixed(1)} MB).\n`,
  );
  if (mode === 'ap')
    process.stdout.write(
      'In ap mode, spans that have not been replicated yet are not archived. The next run will add them.\n',
    );
}

/**
 * Returns the index after which this run starts, or null to start at the first entry. Throws ObjectStoreError if the
 * archive belongs to another cluster or writer.
 */
async function findResumeIndex(url: string, store: ObjectStore): Promise<LogIndex | null> {
  const { base, entries } = await fetchLog(url, null);
  // Start the iterator and stop it, or the request would stay open.
  for await (const _ of entries) break;
  const lastArchivedIndex = await findLastArchivedIndex(store);
  await claimStore(store, { cluster: base.clusterId, writer: 'command', isNew: lastArchivedIndex === null });
  if (lastArchivedIndex === null || lastArchivedIndex >= base.position.index) return lastArchivedIndex;
  process.stderr.write(
    `Warning: ${store.name} is missing the spans in log entries ${lastArchivedIndex + 1} to ${base.position.index} (stored up to ${new Date(base.timeMs).toISOString()}), which expired before this run. Run this command at intervals shorter than --retention.\n`,
  );
  process.exitCode = 1;
  return null;
}

/** Returns the index of the last archived log entry, or null if the archive is empty. */
async function findLastArchivedIndex(store: ObjectStore): Promise<LogIndex | null> {
  const marker = await readMarker(store);
  if (marker === null) return null;
  const epoch = getClusterEpoch(marker.cluster);
  let lastArchivedIndex: LogIndex | null = null;
  for await (const { key } of store.list('spans/')) {
    const range = parseFileRange(key.replace(/\.parquet$/, ''));
    if (range?.epoch === epoch && range.last > (lastArchivedIndex ?? 0)) lastArchivedIndex = range.last;
  }
  return lastArchivedIndex;
}

interface AddedFile {
  /** Null if the entries contained no spans. */
  readonly file: ArchivedFile | null;
  readonly lastIndex: LogIndex;
  /** The node's commit index. */
  readonly commitIndex: number;
  readonly mode: string;
}

/** Writes one file with the entries that follow `afterIndex`. */
async function addArchiveFile(url: string, store: ObjectStore, afterIndex: LogIndex | null): Promise<AddedFile> {
  const { headers, base, entries } = await fetchLog(url, afterIndex);
  let lastIndex = base.position.index;
  async function* readFileEntries(): AsyncGenerator<Entry, void, undefined> {
    let [hour, bytes] = [0, 0];
    for await (const entry of entries) {
      const entryHour = Math.floor(entry.timeMs / hourMs);
      if (bytes > 0 && (entryHour !== hour || bytes >= maxLogBytesPerFile)) return;
      hour = entryHour;
      bytes += entry.payload.length;
      lastIndex = entry.index;
      yield entry;
    }
  }
  const range = { epoch: getClusterEpoch(base.clusterId), keep: [], first: null, last: null, cleanTo: asIndex(0) };
  const [file = null] = await writeRangeFiles(store, realCodec, { ...range, entries: readFileEntries });
  return {
    file,
    lastIndex,
    commitIndex: Number(headers.get('quorate-commit-index')),
    mode: headers.get('quorate-mode') ?? '',
  };
}

async function fetchLog(url: string, afterIndex: LogIndex | null): Promise<LogSegment & { readonly headers: Headers }> {
  let headers = new Headers();
  const path = `/api/v1/log${afterIndex === null ? '' : `?after=${afterIndex}`}`;
  const segment = await readSegment(
    fetchChunks(url, path, 'application/octet-stream', (responseHeaders) => (headers = responseHeaders)),
  );
  return { ...segment, headers };
}
