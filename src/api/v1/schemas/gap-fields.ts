/** The fields that `formatGapFields` adds to the end of a response that can be streamed. */
import { z } from 'zod';
import { fileFault } from './archive.ts';
import { marker, strings } from './object.ts';

export const gapFields = {
  gaps: [
    strings.optional(),
    'The items of `Quorate-Gaps`, and any gaps found after the headers were sent. Absent if there are none. In NDJSON, only the last line has it.',
  ],
  expired: [marker, 'Present if `gaps` has `expired` or `lost`. Prefer `gaps`.'],
  skippedFiles: [z.array(fileFault).optional(), 'Unreadable archive files. If present, the result is incomplete.'],
} as const;
