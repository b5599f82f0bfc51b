/** Finds the lines in what a server of logs answers: Loki, VictoriaLogs, Elasticsearch, or any list of objects in JSON. */
import { parseTimestampNs } from '../../format.ts';

export interface LogLine {
  /** ns since 1970; null: it has no time. */
  readonly atNs: bigint | null;
  readonly text: string;
}

type Entry = Readonly<Record<string, unknown>>;

const timeNames = ['_time', '@timestamp', 'timestamp', 'time', 'ts', 'date'];
const textNames = ['_msg', 'message', 'msg', 'line', 'body', 'log', 'text'];
/** Lists are no further inside than in Elasticsearch's `hits.hits`. */
const depthMax = 3;
const terminalColours = new RegExp(String.raw`${String.fromCodePoint(27)}\[[\d;]*m`, 'g');

/** The oldest first; null: this is no answer with logs. */
export function linesIn(answer: string): LogLine[] | null {
  const value = valueIn(answer);
  const lines = lokiLines(value) ?? (listIn(value, depthMax) ?? singleIn(value))?.map(lineOf);
  return lines?.sort(byTime) ?? null;
}

/** Some servers write an object on each line. */
function valueIn(answer: string): unknown {
  for (const text of [answer, `[${answer.trim().split(/\r?\n/).join(',')}]`])
    try {
      return JSON.parse(text) as unknown;
    } catch {
      // Perhaps in the other form.
    }
  return null;
}

function lokiLines(value: unknown): LogLine[] | null {
  const result = fieldOf(fieldOf(value, 'data'), 'result');
  if (!Array.isArray(result) || result.some((stream) => !Array.isArray(fieldOf(stream, 'values')))) return null;
  return result
    .flatMap((stream) => fieldOf(stream, 'values') as readonly unknown[])
    .flatMap((line) => (Array.isArray(line) ? [{ atNs: timeIn(line[0]), text: textIn(line[1] ?? '') }] : []));
}

/** The first list of objects. An empty one is an answer, too. */
function listIn(value: unknown, depth: number): readonly Entry[] | null {
  if (Array.isArray(value)) return value.every(isEntry) ? value : null;
  if (!isEntry(value) || depth === 0) return null;
  for (const inner of Object.values(value)) {
    const found = listIn(inner, depth - 1);
    if (found !== null) return found;
  }
  return null;
}

/** An answer with an object on each line can have one line. */
const singleIn = (value: unknown): readonly Entry[] | null =>
  isEntry(value) && [timeNames, textNames].every((names) => names.some((name) => name in value)) ? [value] : null;

function lineOf(entry: Entry): LogLine {
  const source = fieldOf(entry, '_source');
  const fields = isEntry(source) ? source : entry;
  const valueOf = (names: readonly string[]): unknown => names.map((name) => fields[name]).find((one) => one != null);
  return { atNs: timeIn(valueOf(timeNames)), text: textIn(valueOf(textNames) ?? fields) };
}

const isEntry = (value: unknown): value is Entry =>
  typeof value === 'object' && value !== null && !Array.isArray(value);
const fieldOf = (value: unknown, name: string): unknown => (isEntry(value) ? value[name] : undefined);

function timeIn(value: unknown): bigint | null {
  const ns = parseTimestampNs(
    typeof value === 'number' ? String(Math.trunc(value)) : typeof value === 'string' ? value : '',
  );
  return ns === null ? null : BigInt(ns);
}

const textIn = (value: unknown): string =>
  (typeof value === 'string' ? value : JSON.stringify(value)).replaceAll(terminalColours, '').trimEnd();

const byTime = ({ atNs: one }: LogLine, { atNs: other }: LogLine): number =>
  one === other || one === null || other === null ? 0 : one < other ? -1 : 1;
