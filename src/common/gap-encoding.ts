/**
 * Gaps in transit (docs/gaps.md). The header `Quorate-Gaps` and the field `gaps` list the same items: a kind, followed
 * by percent-encoded parameters, as in `cell-gone; cell=eu`. Both are absent from a complete response. An item that
 * cannot be parsed is still a gap, and is passed on unchanged.
 */
import { type FileFault, fileProblems, maxListedFiles } from './archive-faults.ts';
import {
  archivedGap,
  type Gap,
  hasGap,
  isPermanentGap,
  listFaults,
  type LogRange,
  mergeGaps,
  notSearchedReasons,
  selectGaps,
  toFaultGaps,
  undecidedGap,
} from './gaps.ts';

export const gapsHeader = 'quorate-gaps';
/**
 * Repeats the members of the `unreplicated` gaps. In release 1.2.0, `quorate trace get` reads only this header of a 404
 * response, and a gateway adds the members that it has skipped only to this header.
 */
const unsettledHeader = 'quorate-unsettled';

/** The headers of either `fetch` or `node:http`. */
export type ResponseHeaders = Headers | Readonly<Record<string, string | number | readonly string[] | undefined>>;

const isFetchHeaders = (headers: ResponseHeaders): headers is Headers => typeof headers.get === 'function';

/** Returns the items of a comma-separated header, or none if it is absent. */
export const listHeaderItems = (headers: ResponseHeaders, name: string): string[] =>
  String((isFetchHeaders(headers) ? headers.get(name) : headers[name]) ?? '').match(/[^\s,][^,]*/g) ?? [];

/** Slashes and equals signs are unambiguous in a value, and keep the names of archive files readable. */
const encodeValue = (value: string): string => value.replaceAll(/[^/=]+/g, encodeURIComponent);

function formatItem(gap: Gap): string {
  if (gap.kind === 'unrecognized') return gap.item;
  const { kind, ...parameters } =
    gap.kind === 'faulty-file' ? { kind: gap.kind, file: gap.fault.name, problem: gap.fault.problem } : gap;
  const pairs = Object.entries<string | number | true>(parameters).map(
    ([name, value]) => `${name}=${encodeValue(`${value}`)}`,
  );
  return [kind, ...pairs].join('; ');
}

function parseLogRange({ logFromMs = '', logToMs = '' }: Readonly<Record<string, string>>): Partial<LogRange> {
  const isTime = (text: string): boolean => /^\d{1,15}$/.test(text);
  if (!isTime(logFromMs)) return {};
  return { logFromMs: Number(logFromMs), ...(isTime(logToMs) && { logToMs: Number(logToMs) }) };
}

function parseItem(item: string): Gap {
  const [name, ...pairs] = item.split(';').map((part) => part.trim());
  const { cell, member, file, ...parameters } = Object.fromEntries(new URLSearchParams(pairs.join('&')));
  const unrecognized: Gap = { kind: 'unrecognized', item };
  // The cast makes the compiler require a case for every kind.
  const kind = name as Exclude<Gap['kind'], 'unrecognized'>;
  switch (kind) {
    case 'expired':
      if (parameters['undecided'] === 'true') return undecidedGap;
      return parameters['archived'] === 'true' ? { ...archivedGap, ...parseLogRange(parameters) } : { kind };
    case 'more-pages':
    case 'expiry-unknown':
    case 'lost':
    case 'archive-unreachable':
    case 'records-omitted':
    case 'split-records':
    case 'split-traces':
      return { kind };
    case 'cell-unreachable':
    case 'cell-gone':
      return cell === undefined ? unrecognized : { kind, cell };
    case 'unreplicated':
      return member === undefined ? unrecognized : { kind, member };
    case 'disputed':
      return parameters['trace'] === undefined ? unrecognized : { kind, trace: parameters['trace'] };
    case 'faulty-file': {
      const problem = fileProblems.find((known) => known === parameters['problem']) ?? 'unreadable';
      return file === undefined ? unrecognized : { kind, fault: { name: file, problem, reason: '' } };
    }
    case 'not-searched': {
      const reason = notSearchedReasons.find((known) => known === parameters['reason']);
      return reason === undefined ? unrecognized : { kind, reason };
    }
    default:
      kind satisfies never;
      return unrecognized;
  }
}

/** Lists only the first few faulty files, which bounds the size of the header. */
function formatItems(gaps: readonly Gap[]): string[] {
  const unlisted = new Set<Gap>(selectGaps(gaps, 'faulty-file').slice(maxListedFiles));
  return [...new Set(gaps.filter((gap) => !unlisted.has(gap)).map(formatItem))];
}

export function formatGapHeaders(gaps: readonly Gap[]): Record<string, string> {
  const members = selectGaps(gaps, 'unreplicated').map(({ member }) => member);
  return {
    ...(gaps.length > 0 && { [gapsHeader]: formatItems(gaps).join(', ') }),
    ...(members.length > 0 && { [unsettledHeader]: members.join(', ') }),
  };
}

export const parseGapHeaders = (headers: ResponseHeaders): readonly Gap[] =>
  mergeGaps(
    listHeaderItems(headers, gapsHeader).map(parseItem),
    listHeaderItems(headers, unsettledHeader).map((member) => ({ kind: 'unreplicated', member })),
  );

/** Returns the headers that report `gaps` in addition to those that `headers` already report. */
export const extendGapHeaders = (headers: ResponseHeaders, gaps: readonly Gap[]): Record<string, string> =>
  formatGapHeaders(mergeGaps(parseGapHeaders(headers), gaps));

/** Returns the cells that did not respond, which excludes those in the state `gone`. */
export const listMissingCells = (headers: ResponseHeaders): string[] =>
  selectGaps(parseGapHeaders(headers), 'cell-unreachable').map(({ cell }) => cell);

/** The gaps at the end of a body. A streamed response can discover some after it has sent its headers. */
export interface GapFields {
  /** All gaps of the response. */
  readonly gaps?: readonly string[];
  readonly skippedFiles?: readonly FileFault[];
}

/** In release 1.2.0, `quorate import` and the web UI read only `expired`, and would miss that gap without it. */
export const formatGapFields = (gaps: readonly Gap[]): GapFields & { readonly expired?: true } => ({
  ...(gaps.length > 0 && { gaps: formatItems(gaps) }),
  ...(gaps.some(isPermanentGap) && { expired: true }),
  ...(hasGap(gaps, 'faulty-file') && { skippedFiles: listFaults(gaps) }),
});

/** Omits `more-pages`, so that the gaps of consecutive pages can be merged. The caller has the cursor instead. */
export function parseGapFields({ gaps: items = [], skippedFiles = [] }: GapFields): readonly Gap[] {
  const gaps = items.map(parseItem).filter(({ kind }) => kind !== 'more-pages');
  // `skippedFiles` lists every file, with the reason for its fault.
  return mergeGaps(gaps, toFaultGaps(skippedFiles));
}
