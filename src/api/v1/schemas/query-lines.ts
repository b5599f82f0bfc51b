/** The lines of the streams of long queries and exports. */
import { z } from 'zod';
import { errorResponse } from './errors.ts';
import { gapFields } from './gap-fields.ts';
import { boolean, integer, number, object, string, strings } from './object.ts';
import { reportScope } from './report-scope.ts';

const progress = object({
  fraction: [number, 'The estimated share of the work that is done, from 0 to 1.'],
  remainingMs: [number.nullable(), 'The estimated remaining time, or null if it is not known yet.'],
});

const progressLine = object({
  isPart: [z.literal(true), 'Marks an intermediate line.'],
  progress: [progress, 'How far the query has come.'],
  partial: [z.unknown().optional(), "The route's JSON response for the spans that have been read so far."],
});

const resultLine = z
  .looseObject(object({ gaps: gapFields.gaps }).shape)
  .describe("The last line of a successful query: the route's JSON response, and its gaps.");

export const queryLine = z.union([progressLine, errorResponse, resultLine]);

const rows = [integer, 'The number of rows, or of spans in OTLP, that have been sent.'] as const;

export const exportLine = z.union([
  object({
    isPart: [z.literal(true), 'Marks an intermediate line.'],
    progress: [
      object({ fraction: [number, 'The estimated share that is done, from 0 to 1.'], rows }),
      'How far the export has come.',
    ],
    data: [string.optional(), 'The next lines of the file.'],
    base64: [string.optional(), 'The next bytes of an xlsx file.'],
  }),
  errorResponse,
  object({
    rows,
    isComplete: [boolean, 'False if matching spans may be missing. A stream without this line is incomplete too.'],
    warnings: [strings, 'Why the export is incomplete, and other caveats, for display.'],
    gaps: gapFields.gaps,
    scope: [reportScope, 'What the export covers.'],
  }),
]);
