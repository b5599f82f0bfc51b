/**
 * Copies the spans and log records of a running cluster into Parquet files, and adds only those that the archive lacks.
 * A file ends at a size limit, or at the end of the hour in which its spans were stored.
 */
import { tmpdir } from 'node:os';
import { pluralize } from '../../../common/format.ts';
import {
  countRows,
  getContentKind,
  parquetPrefixes,
  parseFileRange,
  toFilterKey,
  toParquetKey,
  toSpanFileName,
} from '../../../archive/file-name.ts';
import {
  claimStore,
  listArchiveFileNames,
  readMarker,
  openObjectStore,
} from '../../../archive/process/store-ownership.ts';
import type { ObjectStore } from '../../../object-store/object-store.ts';
import { writeRangeFiles } from '../../../archive/process/range-writer.ts';
import { hourMs, MiB } from '../../../common/units.ts';
import { realCodec } from '../../../platform/real/codec.ts';
import { asIndex, type Entry, type LogIndex } from '../../../raft/types.ts';
import { getClusterEpoch } from '../../../store/epoch.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';
import { readLogStream } from '../../../store/log/log-stream.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { getBucketTlsOptions } from '../../client/credentials.ts';
import { fetchLinearizableOrStale } from '../../client/linearizable-read.ts';
import { resolveDestination } from '../../destination.ts';
import { formatRowCounts } from '../../../common/row-counts.ts';
import { LogDownload } from '../../client/log-download.ts';

/**
 * This much log data produces a Parquet file of about 100 MB. One response of a node can hold more than that, so each
 * file needs only one request.
 */
const maxLogBytesPerFile = 128 * MiB;

export async function archiveNewSpans(url: string, location: string): Promise<void> {
  const store = openObjectStore(resolveDestination(location), tmpdir(), { defaultTls: await getBucketTlsOptions() });
  for (const signal of ['SIGINT', 'SIGTERM'])
    process.on(signal, () => {
      store.removeTempFilesSync();
      process.stderr.write('Interrupted. The archive contains only complete files. Run the command again to resume.\n');
      process.exit(130);
    });
  const bar = new ProgressBar();
  const files: ArchivedFile[] = [];
  const describeRows = (): string => formatRowCounts(countRows(files, 'spans'), countRows(files, 'records'));
  let afterIndex = await findResumeIndex(url, store);
  let [targetIndex, mode] = [Number.POSITIVE_INFINITY, ''];
  for (;;) {
    bar.showStatus(`${describeRows()} written`);
    const archivedRange = await archiveNextRange(url, store, afterIndex);
    files.push(...archivedRange.files);
    // Entries that are committed during this run are left for the next one.
    targetIndex = Math.min(targetIndex, archivedRange.commitIndex);
    ({ mode } = archivedRange);
    if (archivedRange.lastIndex >= targetIndex) break;
    afterIndex = archivedRange.lastIndex;
  }
  bar.clear();
  const totalBytes = files.reduce((total, { bytes }) => total + bytes, 0);
  process.stdout.write(
    files.length === 0
      ? `${url} has no new spans for ${location}.\n`
      : `Added ${describeRows()} to ${location} (${pluralize(files.length, 'file')}, ${(totalBytes / 1e6).toFixed(1)} MB).\n`,
  );
  if (mode === 'ap')
    process.stdout.write(
      'In ap mode, spans that have not been replicated yet are not archived. The next run will add them.\n',
    );
}

/**
 * Returns the log index after which this run starts, or null to start at the first entry. Waits until the node has
 * every committed entry. Throws ObjectStoreError if the archive belongs to another cluster or writer.
 */
async function findResumeIndex(url: string, store: ObjectStore): Promise<LogIndex | null> {
  const { base, entries } = await fetchLinearizableOrStale(
    '/api/v1/log',
    (_, isLinearizable) => readLogStream(new LogDownload(url, null, { isLinearizable }).chunks),
    'the archive may lack recent spans',
  );
  // Start the iterator and stop it, or the request would stay open.
  for await (const _ of entries) break;
  const { lastArchivedIndex, incompleteKeys } = await surveyArchive(store);
  await claimStore(store, { cluster: base.clusterId, writer: 'command', isNew: lastArchivedIndex === null });
  for (const key of incompleteKeys) await store.remove(key);
  if (lastArchivedIndex === null || lastArchivedIndex >= base.position.index) return lastArchivedIndex;
  process.stderr.write(
    `Warning: ${store.name} is missing the spans in log entries ${lastArchivedIndex + 1} to ${base.position.index} (stored up to ${new Date(base.timeMs).toISOString()}), which expired before this run. Run this command at intervals shorter than --retention.\n`,
  );
  process.exitCode = 1;
  return null;
}

interface ArchiveSurvey {
  /** The index of the last archived log entry, or null if the archive is empty. */
  readonly lastArchivedIndex: LogIndex | null;
  /** The objects to remove, in order, if an interrupted run stored the log records of a range but not its spans. */
  readonly incompleteKeys: readonly string[];
}

async function surveyArchive(store: ObjectStore): Promise<ArchiveSurvey> {
  const marker = await readMarker(store);
  if (marker === null) return { lastArchivedIndex: null, incompleteKeys: [] };
  const epoch = getClusterEpoch(marker.cluster);
  const files = (await listArchiveFileNames(store, parquetPrefixes))
    .flatMap((name) => {
      const range = parseFileRange(name);
      return range?.epoch === epoch ? [{ name, last: range.last }] : [];
    })
    .toSorted((a, b) => b.last - a.last);
  const [newest, previous] = files;
  if (newest !== undefined && getContentKind(newest.name) === 'records' && newest.last !== previous?.last) {
    // If the range has spans, their filter file was stored before the log records (range-writer.ts).
    const spanFilterKey = toFilterKey(toSpanFileName(newest.name));
    if ((await store.read(spanFilterKey, 0, 1)) !== null)
      return {
        lastArchivedIndex: previous?.last ?? null,
        incompleteKeys: [toParquetKey(newest.name), toFilterKey(newest.name), spanFilterKey],
      };
  }
  return { lastArchivedIndex: newest?.last ?? null, incompleteKeys: [] };
}

interface ArchivedRange {
  /** Empty if the entries contained neither spans nor log records. */
  readonly files: readonly ArchivedFile[];
  readonly lastIndex: LogIndex;
  /** The node's commit index. */
  readonly commitIndex: number;
  readonly mode: string;
}

/** Writes the files for one range of the entries that follow `afterIndex`. */
async function archiveNextRange(url: string, store: ObjectStore, afterIndex: LogIndex | null): Promise<ArchivedRange> {
  const download = new LogDownload(url, afterIndex);
  const { base, entries } = await readLogStream(download.chunks);
  let lastIndex = base.position.index;
  async function* readRangeEntries(): AsyncGenerator<Entry, void, undefined> {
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
  const files = await writeRangeFiles(store, realCodec, { ...range, entries: readRangeEntries });
  return { files, lastIndex, commitIndex: download.commitIndex, mode: download.mode };
}
