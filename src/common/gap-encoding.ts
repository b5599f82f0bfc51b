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
  mergeGaps,
  notSearchedReasons,
  selectGaps,
  toFaultGaps,
  undecidedGap,
} from './gaps.ts';
import {
  formatLegacyGapHeaders,
  getHeaderText,
  parseLegacyGapHeaders,
  type ResponseHeaders,
} from './legacy-gap-headers.ts';

export const gapsHeader = 'quorate-gaps';

/** Slashes and equals signs are unambiguous in a value, and keep the names of archive files readable. */
const encodeValue = (value: string): string => value.replaceAll(/[^/=]+/g, encodeURIComponent);

function formatItem(gap: Gap): string {
  if (gap.kind === 'unrecognized') return gap.item;
  const { kind, ...parameters } =
    gap.kind === 'faulty-file' ? { kind: gap.kind, file: gap.fault.name, problem: gap.fault.problem } : gap;
  const pairs = Object.entries<string | true>(parameters).map(([name, value]) => `${name}=${encodeValue(`${value}`)}`);
  return [kind, ...pairs].join('; ');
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
      return parameters['archived'] === 'true' ? archivedGap : { kind };
    case 'more-pages':
    case 'expiry-unknown':
    case 'lost':
    case 'archive-unreachable':
    case 'records-omitted':
    case 'split-records':
      return { kind };
    case 'cell-unreachable':
    case 'cell-gone':
      return cell === undefined ? unrecognized : { kind, cell };
    case 'unreplicated':
      return member === undefined ? unrecognized : { kind, member };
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

/** Returns `Quorate-Gaps` for `gaps`, and the headers of 1.0.0 for `legacyGaps`. */
export const formatGapHeaders = (gaps: readonly Gap[], legacyGaps = gaps): Record<string, string> => ({
  ...(gaps.length > 0 && { [gapsHeader]: formatItems(gaps).join(', ') }),
  ...formatLegacyGapHeaders(legacyGaps),
});

export function parseGapHeaders(headers: ResponseHeaders): Gap[] {
  const items = getHeaderText(headers, gapsHeader).match(/[^\s,][^,]*/g);
  return items === null ? parseLegacyGapHeaders(headers) : items.map(parseItem);
}

/** Returns the cells that did not respond, which excludes those in the state `gone`. */
export const listMissingCells = (headers: ResponseHeaders): string[] =>
  selectGaps(parseGapHeaders(headers), 'cell-unreachable').map(({ cell }) => cell);

/** The gaps at the end of a body. A streamed response can discover some after it has sent its headers. */
export interface GapFields {
  /** All gaps of the response. Releases up to 1.0.0 send only the other fields. */
  readonly gaps?: readonly string[];
  readonly expired?: true;
  readonly lost?: true;
  readonly skippedFiles?: readonly FileFault[];
}

export const formatGapFields = (gaps: readonly Gap[]): GapFields => ({
  ...(gaps.length > 0 && { gaps: formatItems(gaps) }),
  ...(gaps.some(isPermanentGap) && { expired: true }),
  ...(hasGap(gaps, 'lost') && { lost: true }),
  ...(hasGap(gaps, 'faulty-file') && { skippedFiles: listFaults(gaps) }),
});

/** Omits `more-pages`, so that the gaps of consecutive pages can be merged. The caller has the cursor instead. */
export function parseGapFields({ gaps: items, expired, lost, skippedFiles = [] }: GapFields): readonly Gap[] {
  const legacyGaps: Gap[] = expired === true ? [{ kind: lost === true ? 'lost' : 'expired' }] : [];
  const gaps = items?.map(parseItem).filter(({ kind }) => kind !== 'more-pages') ?? legacyGaps;
  // `skippedFiles` lists every file, with the reason for its fault.
  return mergeGaps(gaps, toFaultGaps(skippedFiles));
}
