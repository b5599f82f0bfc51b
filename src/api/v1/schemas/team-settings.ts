/** The response of /api/v1/team-settings. */
import { z } from 'zod';
import type { TeamSettings } from '../../../common/api-types.ts';
import { object, schemaFor, string } from './object.ts';

export const teamSettings = schemaFor<TeamSettings>()(
  object({
    logUrlTemplate: [string.nullable(), "The URL template that links to a span's logs, or null if there is none."],
    searches: [
      z.array(object({ name: [string, 'The name of the search.'], query: [string, 'The query.'] })),
      'The searches for all readers, followed by those of the selected tenants.',
    ],
    charts: [
      z
        .array(
          object({
            name: [string, 'The name of the chart.'],
            parameters: [string, 'The query string of `/ui/explore`.'],
          }),
        )
        .optional(),
      'The charts, in the same order. Absent if there are none.',
    ],
  }),
);
