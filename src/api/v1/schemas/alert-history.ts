/** The schemas of a rule's history, and of the count of firing rules. */
import { z } from 'zod';
import { type AlertHistory, type AlertSummary, olderAlertHistoryStates } from '../../../common/alert-history-types.ts';
import { alertEvent } from './alerts.ts';
import { integer, object, schemaFor } from './object.ts';

export const alertHistory = schemaFor<AlertHistory>()(
  object({
    transitions: [alertEvent.shape.data.shape.transitions, 'The transitions of the rule, newest first.'],
    older: [
      z.enum(olderAlertHistoryStates),
      '`none` if the history is complete, `unread` if the request reached `limit` or its read budget, and `expired` if retention has removed earlier events.',
    ],
  }),
);

export const alertSummary = schemaFor<AlertSummary>()(
  object({
    firing: [integer.nullable(), 'How many rules are firing. Null for a client that is restricted to some services.'],
  }),
);
