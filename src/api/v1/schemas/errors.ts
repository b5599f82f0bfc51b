/** The body of every error response. */
import { z } from 'zod';
import { type ErrorCode, errorCodes } from '../../../common/errors.ts';
import { fileFault, holdList } from './archive.ts';
import { deletionCoverage, deletionList } from './deletions.ts';
import { boolean, hexId, integer, object, string, strings } from './object.ts';

const codeAndMessage = {
  code: [z.enum(Object.keys(errorCodes) as ErrorCode[]), 'A stable code for programs.'],
  message: [string, 'What failed and how to fix it. The wording may change between releases.'],
} as const;

const error = object({
  ...codeAndMessage,
  traceId: [hexId.optional(), 'With `--self-traces`, the trace of the failed request.'],
  position: [integer.optional(), 'For an invalid query, the offset of the error.'],
  length: [integer.optional(), 'For an invalid query, the length of the invalid part.'],
  suggestion: [string.nullish(), 'For an invalid query, a corrected query, or null.'],
  hashedKey: [string.optional(), 'For a query that needs the plain value of a hashed attribute, that attribute.'],
  canEstimate: [boolean.optional(), 'For an aggregation with too many distinct values, true: use `estimate=true`.'],
  needsArchive: [boolean.optional(), 'True if the time range needs the archive, which cannot answer this read.'],
  logFromMs: [
    integer.optional(),
    'With `needsArchive`, the start of the range that the log covers, in Unix milliseconds.',
  ],
  logToMs: [integer.optional(), 'The end of that range, if the archive has later spans from a clock that was ahead.'],
  oldest: [string.optional(), 'For an expired event cursor, the oldest cursor that is still valid.'],
  skippedFiles: [z.array(fileFault).optional(), 'The archive files that could not be read.'],
  isStored: [boolean.optional(), 'For a rejected hold, false if no span of the trace is stored.'],
  isPlaced: [boolean.optional(), 'For a hold, true if it was placed but may not protect every span.'],
  deletedThrough: [integer.optional(), 'For a digest, the lowest `deletedThrough` that the node can serve.'],
  isSnapshotStale: [
    boolean.optional(),
    'For a long query, true if deletions or retention kept invalidating its snapshot.',
  ],
  isComputing: [
    boolean.optional(),
    'For a digest, true if the node is still computing it. Repeat the request immediately.',
  ],
  cells: [
    z.array(object({ cell: [string, 'The name of the cell.'], ...codeAndMessage })).optional(),
    'On a gateway with several cells, those that failed.',
  ],
  holds: [holdList.shape.holds.optional(), 'The holds that were placed or found despite the error.'],
  deletions: [deletionList.shape.deletions.optional(), 'The deletions of the cells that did not fail.'],
  deletedIn: [strings.optional(), 'For an interrupted deletion, the cells that have recorded it.'],
  checkpoint: [string.optional(), 'The checkpoint of the cells that did not fail.'],
}).extend(deletionCoverage.partial().shape);

export const errorResponse = object({ error: [error, 'The error.'] });
