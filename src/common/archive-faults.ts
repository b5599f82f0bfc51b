/**
 * Problems with individual archive files, as opposed to an outage of the whole object store. An operation that
 * encounters one skips the file, continues with the others, and lists the file in its result.
 */
import { QuorateError } from './errors.ts';

export const fileProblems = ['corrupt', 'truncated', 'missing', 'cold', 'unreadable'] as const;
export type FileProblem = (typeof fileProblems)[number];

export interface FileFault {
  /** The object key relative to the archive's root: `spans/….parquet`, `logs/….parquet` or `filters/….filter`. */
  readonly name: string;
  readonly problem: FileProblem;
  /** A clause about the file, for example "its SHA-256 differs from the one in the log". */
  readonly reason: string;
}

/** Events that the archive's child processes emit in addition to their responses. */
export type ArchiveEvent =
  /** A file was checked against the log. `fault` is null if it is intact. */
  | { readonly kind: 'checked'; readonly name: string; readonly fault: FileFault | null }
  /** Files were deleted. `warning` explains why old versions of them may remain in the bucket. */
  | { readonly kind: 'removed'; readonly warning: string | null };

export type ArchiveListener = (event: ArchiveEvent) => void;

const problemDescriptions: Readonly<Record<FileProblem, string>> = {
  corrupt: 'is corrupt',
  truncated: 'is truncated',
  missing: 'is missing',
  cold: 'is in cold storage',
  unreadable: 'cannot be read',
};

/** Limits the size of messages and headers, because a lifecycle rule can move thousands of files to cold storage. */
export const maxListedFiles = 5;

export const describeFault = ({ name, problem, reason }: FileFault): string =>
  `archive file ${name} ${problemDescriptions[problem]}${reason === '' ? '' : ` (${reason})`}`;

export function describeFaults(faults: readonly FileFault[]): string {
  const overflowNote = faults.length > maxListedFiles ? [`and ${faults.length - maxListedFiles} more`] : [];
  return [...faults.slice(0, maxListedFiles).map(describeFault), ...overflowNote].join('; ');
}

export const deduplicateFaults = (faults: Iterable<FileFault>): readonly FileFault[] => [
  ...new Map(Array.from(faults, (fault) => [fault.name, fault])).values(),
];

/**
 * Masks the trace ID and tenant wherever the text names the copy of a trace under legal hold. Only clients that may
 * list that tenant's holds are allowed to see them.
 */
export const maskLegalHoldTraceId = (fault: FileFault): FileFault => ({
  ...fault,
  name: maskLegalHoldFileNames(fault.name),
  reason: maskLegalHoldFileNames(fault.reason),
});

/** Like `maskLegalHoldTraceId`, for any text that names files. */
export const maskLegalHoldFileNames = (text: string): string =>
  text.replaceAll(/-[\da-f]{32}(?:-t[\da-f]+)?\./g, '-*.');

/** An operation failed solely because of the given files. The HTTP error body lists them in `skippedFiles`. */
export class ArchiveFileError extends QuorateError {
  constructor(faults: readonly FileFault[], context = '') {
    const isCorrupt = faults.some(({ problem }) => problem === 'corrupt' || problem === 'truncated');
    super(isCorrupt ? 'damaged' : 'unavailable', `${context}${describeFaults(faults)}`, {
      details: { skippedFiles: faults },
    });
  }
}

/** Returns the files that caused an error, even if it came from another process or node. Empty for any other error. */
export function listSkippedFiles(error: unknown): readonly FileFault[] {
  const skippedFiles = error instanceof QuorateError ? error.details['skippedFiles'] : undefined;
  return Array.isArray(skippedFiles) ? (skippedFiles as readonly FileFault[]) : [];
}
