/** Extracts log lines from a response of Loki, VictoriaLogs or Elasticsearch, or from any JSON list of objects. */
import { parseTimestampNs, pluralize } from '../../format.ts';

export interface LogLine {
  /** Nanoseconds since the epoch, or null if the line has no timestamp. */
  readonly timeNs: bigint | null;
  readonly text: string;
}

export interface ParsedLogs {
  /** Oldest first, followed by the lines without a timestamp. */
  readonly lines: readonly LogLine[];
  /** Why lines may be missing, or null if the server reported no such problem. */
  readonly warning: string | null;
}

type JsonObject = Readonly<Record<string, unknown>>;

const timeFields = ['_time', '@timestamp', 'timestamp', 'time', 'ts', 'date'];
const messageFields = ['_msg', 'message', 'msg', 'line', 'body', 'log', 'text'];
/** A list in one of these fields is the result, even if it is empty or its envelope resembles a log line. */
const resultFields = ['hits', 'logs', 'entries'];
/** Deep enough for Elasticsearch's `hits.hits`. */
const maxDepth = 3;
const ansiColorPattern = new RegExp(String.raw`${String.fromCodePoint(27)}\[[\d;]*m`, 'g');

/** Returns null if the format is not recognized. */
export function parseLogLines(body: string): ParsedLogs | null {
  const value = parseJsonOrNdjson(body);
  const lines = parseLokiLines(value) ?? findEntries(value)?.map(toLogLine);
  return lines === undefined ? null : { lines: lines.sort(compareByTime), warning: findWarning(value) };
}

/** Returns why the result is partial, or null. Loki and Elasticsearch return partial results with status 200. */
function findWarning(response: unknown): string | null {
  const warnings = getField(response, 'warnings');
  if (isJsonObject(getField(response, 'data')) && Array.isArray(warnings) && warnings.length > 0)
    return warnings.map(toPlainText).join('; ');
  const hits = getField(getField(response, 'hits'), 'hits');
  if (!Array.isArray(hits)) return null;
  const failedShards = Number(getField(getField(response, '_shards'), 'failed'));
  if (failedShards > 0) return `${pluralize(failedShards, 'shard')} failed`;
  if (['timed_out', 'terminated_early'].some((name) => getField(response, name) === true))
    return 'the search ended early';
  const total = getField(getField(response, 'hits'), 'total');
  const matchCount = Number(isJsonObject(total) ? total['value'] : total);
  return matchCount > hits.length ? `the server returned ${hits.length} of ${pluralize(matchCount, 'line')}` : null;
}

/** Some servers return newline-delimited JSON. */
function parseJsonOrNdjson(body: string): unknown {
  for (const text of [body, `[${body.trim().split(/\r?\n/).join(',')}]`])
    try {
      return JSON.parse(text) as unknown;
    } catch {
      // Try the next format.
    }
  return null;
}

function parseLokiLines(value: unknown): LogLine[] | null {
  const result = getField(getField(value, 'data'), 'result');
  if (!Array.isArray(result) || result.some((stream) => !Array.isArray(getField(stream, 'values')))) return null;
  return result
    .flatMap((stream) => getField(stream, 'values') as readonly unknown[])
    .flatMap((line) => (Array.isArray(line) ? [{ timeNs: parseTime(line[0]), text: toPlainText(line[1] ?? '') }] : []));
}

/** Picks the array of log entries from among a response's other arrays, such as warnings. It may be empty. */
function findEntries(value: unknown): readonly JsonObject[] | undefined {
  const lists = findObjectLists(value, maxDepth);
  const entries =
    lists.find((list) => list.some(isLogEntry)) ??
    resultFields.flatMap((name) => findObjectLists(getField(value, name), 1))[0];
  if (entries !== undefined) return entries;
  // Newline-delimited JSON with a single line parses as one object.
  if (isJsonObject(value) && isLogEntry(value)) return [value];
  return lists.find((list) => list.length > 0) ?? lists[0];
}

/** Returns the arrays of objects, depth first. */
function findObjectLists(value: unknown, remainingDepth: number): readonly (readonly JsonObject[])[] {
  if (Array.isArray(value)) return value.every(isJsonObject) ? [value] : [];
  if (!isJsonObject(value) || remainingDepth === 0) return [];
  return Object.values(value).flatMap((child) => findObjectLists(child, remainingDepth - 1));
}

const isLogEntry = (entry: JsonObject): boolean =>
  [timeFields, messageFields].every((names) => names.some((name) => name in getEntryFields(entry)));

/** Elasticsearch nests the fields in `_source`. */
const getEntryFields = (entry: JsonObject): JsonObject => (isJsonObject(entry['_source']) ? entry['_source'] : entry);

function toLogLine(entry: JsonObject): LogLine {
  const fields = getEntryFields(entry);
  const getFirstField = (names: readonly string[]): unknown =>
    names.map((name) => fields[name]).find((candidate) => candidate != null);
  return { timeNs: parseTime(getFirstField(timeFields)), text: toPlainText(getFirstField(messageFields) ?? fields) };
}

const isJsonObject = (value: unknown): value is JsonObject =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const getField = (value: unknown, name: string): unknown => (isJsonObject(value) ? value[name] : undefined);

function parseTime(value: unknown): bigint | null {
  const ns = parseTimestampNs(
    typeof value === 'number' ? String(Math.trunc(value)) : typeof value === 'string' ? value : '',
  );
  return ns === null ? null : BigInt(ns);
}

const toPlainText = (value: unknown): string =>
  (typeof value === 'string' ? value : JSON.stringify(value)).replaceAll(ansiColorPattern, '').trimEnd();

const compareByTime = ({ timeNs: a }: LogLine, { timeNs: b }: LogLine): number =>
  a === b ? 0 : b === null || (a !== null && a < b) ? -1 : 1;
