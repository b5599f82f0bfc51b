/**
 * Copies the spans of a running cluster into Parquet files, and adds only what the archive does not have
 * yet. A file ends with the hour in which its spans were stored, or when it is large.
 */
import { parseFileRange } from '../../../archive/file-name.ts';
import { claimPlace, markerOf, placeAt } from '../../../archive/process/object-store/open-place.ts';
import type { ObjectStore } from '../../../archive/process/object-store/place.ts';
import { writeFiles } from '../../../archive/process/range-writer.ts';
import { hourMs, MiB } from '../../../common/units.ts';
import { realCodec } from '../../../platform/real/codec.ts';
import { asIndex, type Entry, type LogIndex } from '../../../raft/types.ts';
import { getClusterEpoch } from '../../../store/epoch.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';
import { type LogSegment, readSegment } from '../../../store/log/log-segment.ts';
import { fetchPieces } from '../../client/fetch-json.ts';
import { ProgressBar } from '../../output/progress-bar.ts';

/** Of the log. The Parquet file has some 100 MB then. An answer of a node has more, so a file needs one answer. */
const fileLogBytes = 128 * MiB;

const count = (number: number, noun: string): string =>
  `${number.toLocaleString('en-GB')} ${noun}${number === 1 ? '' : 's'}`;

export async function addNewSpans(url: string, to: string): Promise<void> {
  const place = placeAt(to);
  for (const signal of ['SIGINT', 'SIGTERM'])
    process.on(signal, () => {
      place.abandon();
      process.stderr.write('Interrupted. The archive has whole files only. The next run goes on after them.\n');
      process.exit(130);
    });
  const bar = new ProgressBar();
  const files: ArchivedFile[] = [];
  const sum = (field: 'spans' | 'bytes'): number => files.reduce((total, file) => total + file[field], 0);
  let after = await goOn(url, place);
  let [goal, mode] = [Number.POSITIVE_INFINITY, ''];
  for (;;) {
    bar.note(`${count(sum('spans'), 'span')} written`);
    const added = await addFile(url, place, after);
    if (added.file !== null) files.push(added.file);
    // What is committed later comes with the next run.
    goal = Math.min(goal, added.commit);
    ({ mode } = added);
    if (added.last >= goal) break;
    after = added.last;
  }
  bar.clear();
  process.stdout.write(
    files.length === 0
      ? `${url} has no new spans for ${to}.\n`
      : `${count(sum('spans'), 'span')} ${sum('spans') === 1 ? 'was' : 'were'} added to ${to}: ${count(files.length, 'file')}, ${(sum('bytes') / 1e6).toFixed(1)} MB.\n`,
  );
  if (mode === 'ap')
    process.stdout.write(
      'In mode ap, spans that only one node had until now are not in the archive yet. The next run adds them.\n',
    );
}

/** The entry after which this run begins; null: with the first one. Throws PlaceError if the place is not meant for this cluster. */
async function goOn(url: string, place: ObjectStore): Promise<LogIndex | null> {
  const { base, entries } = await logAfter(url, null);
  // One entry has to be read: otherwise the request would not end.
  for await (const _ of entries) break;
  const end = await endOfArchive(place);
  await claimPlace(place, { cluster: base.clusterId, writer: 'command', isNew: end === null });
  if (end === null || end >= base.position.index) return end;
  process.stderr.write(
    `Warning: ${place.name} lacks the spans of the entries ${end + 1} to ${base.position.index}, stored until ${new Date(base.timeMs).toISOString()}. They expired before this run. Run this command more often than --retention.\n`,
  );
  process.exitCode = 1;
  return null;
}

/** The last log entry whose spans the archive has; null: it has none. */
async function endOfArchive(place: ObjectStore): Promise<LogIndex | null> {
  const marker = await markerOf(place);
  if (marker === null) return null;
  const epoch = getClusterEpoch(marker.cluster);
  let end: LogIndex | null = null;
  for await (const { key } of place.list('spans/')) {
    const range = parseFileRange(key.replace(/\.parquet$/, ''));
    if (range?.epoch === epoch && range.last > (end ?? 0)) end = range.last;
  }
  return end;
}

interface Added {
  /** null: these entries hold no spans. */
  readonly file: ArchivedFile | null;
  readonly last: LogIndex;
  /** The last entry that the node knew to be committed. */
  readonly commit: number;
  readonly mode: string;
}

/** Adds a file with what comes next. */
async function addFile(url: string, place: ObjectStore, after: LogIndex | null): Promise<Added> {
  const { headers, base, entries } = await logAfter(url, after);
  let last = base.position.index;
  async function* untilFileEnds(): AsyncGenerator<Entry, void, undefined> {
    let [hour, bytes] = [0, 0];
    for await (const entry of entries) {
      const hourOfEntry = Math.floor(entry.timeMs / hourMs);
      if (bytes > 0 && (hourOfEntry !== hour || bytes >= fileLogBytes)) return;
      hour = hourOfEntry;
      bytes += entry.payload.length;
      last = entry.index;
      yield entry;
    }
  }
  const range = { epoch: getClusterEpoch(base.clusterId), keep: [], first: null, last: null, cleanTo: asIndex(0) };
  const [file = null] = await writeFiles(place, realCodec, { ...range, entries: untilFileEnds });
  return {
    file,
    last,
    commit: Number(headers.get('quorate-commit-index')),
    mode: headers.get('quorate-mode') ?? '',
  };
}

async function logAfter(url: string, after: LogIndex | null): Promise<LogSegment & { readonly headers: Headers }> {
  let headers = new Headers();
  const path = `/api/v1/log${after === null ? '' : `?after=${after}`}`;
  const piece = await readSegment(fetchPieces(url, path, 'application/octet-stream', (given) => (headers = given)));
  return { ...piece, headers };
}
