/**
 * Decides whether a read includes the archive (rule D7 in docs/protocol.md). Every report, export and search that a
 * client requests passes through here, on nodes and on gateways. Unless the client has opted out, a read whose range
 * needs the archive either includes it, or fails and names the range that the log covers.
 *
 * Alert rules, the change watcher, and the statistics and listings of the overview pages do not call this. They read the
 * log, and their gaps report what it lacks.
 */
import { QuorateError } from '../common/errors.ts';
import { archivedGap, findLogRange, formatLogRange, type Gap, hasGap, isArchivedGap } from '../common/gaps.ts';
import { ArchiveUnsupportedError } from '../query/archive-support.ts';
import { allTime, type TimeRangeNs } from '../query/time/time-range.ts';
import type { SearchService } from './searches.ts';

/**
 * - `auto`: the archive is read if the range needs it.
 * - `always`, `never`: the client has set `archive` to true or false.
 * - `implied`: like `auto`, in an API that has no such parameter.
 */
export type ArchiveMode = 'auto' | 'always' | 'never' | 'implied';

export interface SourceRequest {
  readonly archive: ArchiveMode;
  readonly time: TimeRangeNs;
  /** Whether spans outside `time` can change the result, as in a join. It then needs the archived parts of its traces. */
  readonly dependsOnWholeTraces?: boolean;
}

export type ArchivePredictor = Pick<SearchService, 'findArchivedGaps'>;

interface ReadResult {
  readonly gaps: readonly Gap[];
}

/** The Jaeger, Zipkin and Tempo APIs have no cursor with which a search without a start could offer the archive. */
export const toCompatibilityMode = ({ hasStart }: { readonly hasStart: boolean }): ArchiveMode =>
  hasStart ? 'implied' : 'never';

/** Whether a read is expected to include the archive, and so needs more time. */
export async function expectsArchive(searches: ArchivePredictor, { archive, time }: SourceRequest): Promise<boolean> {
  if (archive === 'always' || archive === 'never') return archive === 'always';
  return (await searches.findArchivedGaps(time)).length > 0;
}

/** Runs `read` on the sources that the request needs. It is called again if spans move to the archive meanwhile. */
export async function readFromSources<Result extends ReadResult | null>(
  searches: ArchivePredictor,
  request: SourceRequest,
  read: (includesArchive: boolean) => Promise<Result>,
): Promise<Result> {
  if (request.archive === 'never') return read(false);
  let logGaps: readonly Gap[] = [];
  if (!(await expectsArchive(searches, request))) {
    const result = await read(false);
    logGaps = result?.gaps.filter(isArchivedGap) ?? [];
    if (logGaps.length === 0) {
      if (result === null || !(await mayLackArchivedParts(searches, request, result))) return result;
      // It states no range, because the log covers the requested one.
      logGaps = [archivedGap];
    }
  }
  return readArchive(searches, request, () => read(true), logGaps);
}

/** The log records only that a trace has lost spans, and not where they are, so any archive file may have them. */
const mayLackArchivedParts = async (
  searches: ArchivePredictor,
  { dependsOnWholeTraces = false }: SourceRequest,
  { gaps }: ReadResult,
): Promise<boolean> =>
  dependsOnWholeTraces &&
  hasGap(gaps, 'expired', 'expiry-unknown') &&
  (await searches.findArchivedGaps(allTime)).length > 0;

/** Like `readFromSources`, for a read that works only on the log. `subject` names it, in the plural. */
export const readFromLog = <Result extends ReadResult>(
  searches: ArchivePredictor,
  { subject, ...request }: SourceRequest & { readonly subject: string },
  read: () => Promise<Result>,
): Promise<Result> =>
  readFromSources(searches, request, (includesArchive) =>
    includesArchive ? Promise.reject(new ArchiveUnsupportedError(`${subject} cannot read the archive`)) : read(),
  );

/** Runs a read that includes the archive. If the archive cannot answer it, the error names the range that works. */
export async function readArchive<Result>(
  searches: ArchivePredictor,
  { archive, time }: SourceRequest,
  read: () => Promise<Result>,
  knownGaps: readonly Gap[] = [],
): Promise<Result> {
  try {
    return await read();
  } catch (error) {
    // The only conflict that a read can have is a node without DuckDB.
    const lacksDuckDb = error instanceof QuorateError && error.code === 'conflict';
    if (!lacksDuckDb && !(error instanceof ArchiveUnsupportedError)) throw error;
    // The error of a cell already has the advice.
    if ('needsArchive' in error.details) throw error;
    const gaps = knownGaps.length > 0 ? knownGaps : await searches.findArchivedGaps(time);
    if (gaps.length === 0) throw new QuorateError(error.code, `${error.message}. Omit archive=true to read the log`);
    const range = findLogRange(gaps);
    const advice = [
      range === null ? 'start the range later' : `limit the range to the time ${formatLogRange(range)}`,
      ...(archive === 'implied' ? [] : ['set archive=false (--archive=false) to skip the archive']),
    ].join(', or ');
    const subject = range === null ? 'this time range, or of its traces,' : 'this time range';
    throw new QuorateError(error.code, `${error.message}. Part of ${subject} is only in the archive: ${advice}`, {
      details: { needsArchive: true, ...range },
    });
  }
}
