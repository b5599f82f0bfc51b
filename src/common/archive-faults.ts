/**
 * Faults of single archive files, as opposed to an outage of the whole store. An operation that meets one skips that file,
 * continues with the others, and names the file in its result.
 */
import { QuorateError } from './errors.ts';

const problems = ['corrupt', 'truncated', 'missing', 'cold', 'unreadable'] as const;
export type FileProblem = (typeof problems)[number];

export interface FileFault {
  /** The key below the archive's location: `spans/….parquet` or `filters/….filter`. */
  readonly name: string;
  readonly problem: FileProblem;
  /** A clause about the file, for example "its SHA-256 differs from the one in the log". */
  readonly reason: string;
}

/** What the archive's child processes report besides the results of their calls. */
export type ArchiveEvent =
  /** A file was checked against the log. `fault` is null if it is intact. */
  | { readonly kind: 'checked'; readonly name: string; readonly fault: FileFault | null }
  /** Files were deleted. `warning` explains why old versions of them may remain in the bucket. */
  | { readonly kind: 'removed'; readonly warning: string | null };

export type ArchiveListener = (event: ArchiveEvent) => void;

const problemTexts: Readonly<Record<FileProblem, string>> = {
  corrupt: 'is corrupt',
  truncated: 'is truncated',
  missing: 'is missing',
  cold: 'is in cold storage',
  unreadable: 'cannot be read',
};

/** Bounds messages and headers: a lifecycle rule can move thousands of files to cold storage. */
const namedFilesMax = 5;

export const describeFault = ({ name, problem, reason }: FileFault): string =>
  `archive file ${name} ${problemTexts[problem]}${reason === '' ? '' : ` (${reason})`}`;

export function describeFaults(faults: readonly FileFault[]): string {
  const more = faults.length > namedFilesMax ? [`and ${faults.length - namedFilesMax} more`] : [];
  return [...faults.slice(0, namedFilesMax).map(describeFault), ...more].join('; ');
}

export const uniqueFaults = (faults: Iterable<FileFault>): readonly FileFault[] => [
  ...new Map(Array.from(faults, (fault) => [fault.name, fault])).values(),
];

/** The name of a held copy ends with its trace ID, which only clients that may list holds are allowed to see. */
export const maskHeldTrace = (fault: FileFault): FileFault => {
  const mask = (text: string): string => text.replaceAll(/-[\da-f]{32}\./g, '-*.');
  return { ...fault, name: mask(fault.name), reason: mask(fault.reason) };
};

/** An operation failed because of these files alone. The HTTP error body lists them in `skippedFiles`. */
export class ArchiveFileError extends QuorateError {
  constructor(faults: readonly FileFault[], context = '') {
    const isDamaged = faults.some(({ problem }) => problem === 'corrupt' || problem === 'truncated');
    super(isDamaged ? 'damaged' : 'unavailable', `${context}${describeFaults(faults)}`, {
      details: { skippedFiles: faults },
    });
  }
}

/** Returns the files that caused an error, also if it came from another process or node. Empty for any other error. */
export function listSkippedFiles(error: unknown): readonly FileFault[] {
  const listed = error instanceof QuorateError ? error.details['skippedFiles'] : undefined;
  return Array.isArray(listed) ? (listed as readonly FileFault[]) : [];
}

/** The value of the `Quorate-Skipped-Files` header: `NAME; problem=corrupt, …`, for the first few files. */
export const formatSkippedHeader = (faults: readonly FileFault[]): string =>
  faults
    .slice(0, namedFilesMax)
    .map(({ name, problem }) => `${name}; problem=${problem}`)
    .join(', ');

export function parseSkippedHeader(value: string | null | undefined): readonly FileFault[] {
  return Array.from(value?.matchAll(/([^\s,;]+); problem=(\w+)/g) ?? [], ([, name = '', given]) => ({
    name,
    problem: problems.find((problem) => problem === given) ?? 'unreadable',
    reason: '',
  }));
}
