/** The routes for alert rules. Each cell evaluates its own rules. */
import { z } from 'zod';
import { limits } from '../../common/limits.ts';
import { KiB } from '../../common/units.ts';
import { getRequiredParameter } from '../parameters/parameters.ts';
import {
  consistency,
  ignoredField,
  nodeHeader,
  positiveIntegerField,
  queryTimeout,
  readHeaders,
  timeRange,
  validate,
} from './fields.ts';
import type { Route, RouteField } from './route.ts';

const alertDefaults = {
  role: 'read',
  gateway: 'forward',
  requiresAllServices: 'alert rules would treat hidden spans as missing',
} as const;

const headers = {
  ...nodeHeader,
  'Quorate-Skipped-Cells': 'The other cells of a gateway. Request each of them with the `cell` parameter.',
};

const ruleName: RouteField<string> = {
  schema: z.string().min(1).describe('The name of the rule. It need not be in the rules file any longer.'),
  parse: (source, name) => getRequiredParameter(source, name, 'the name of an alert rule'),
};

const testBody = z.strictObject({ rules: z.string().describe('The text of a rules file, in YAML.') });

export const alertRuleRoutes = {
  listAlerts: {
    ...alertDefaults,
    method: 'GET',
    path: '/api/v1/alerts',
    summary: 'List the alert rules, with their state and open traces',
    response: { description: 'The rules of the selected tenants.', json: 'alertList', headers },
  },
  getAlertHistory: {
    ...alertDefaults,
    method: 'GET',
    path: '/api/v1/alerts/history',
    summary: 'List the recent firings and closings of an alert rule',
    query: {
      alert: ruleName,
      limit: positiveIntegerField(50, limits.alertTransitionsMax, 'The maximum number of transitions.'),
      cell: ignoredField,
      consistency: ignoredField,
    },
    response: { description: 'The transitions in the selected tenants.', json: 'alertHistory', headers },
  },
  // Every page of the web UI polls this route. It is therefore not audited, and does not reject restricted clients.
  getAlertSummary: {
    role: 'read',
    gateway: 'forward',
    audit: { isAudited: false },
    method: 'GET',
    path: '/api/v1/alerts/summary',
    summary: 'Count the alert rules that are firing',
    query: { cell: ignoredField, consistency: ignoredField },
    response: { description: 'The count for the selected tenants.', json: 'alertSummary', headers },
  },
  testAlerts: {
    ...alertDefaults,
    method: 'POST',
    path: '/api/v1/alerts/test',
    summary: 'Show what alert rules would have done in a past time range',
    query: { from: timeRange.from, to: timeRange.to, consistency, timeout: queryTimeout },
    body: {
      schema: testBody,
      parse: (body: unknown) =>
        validate(testBody, body, 'the body must be {"rules": "the text of a rules file"}').rules,
    },
    // YAML is parsed on the main thread.
    maxBodyBytes: 128 * KiB,
    response: {
      description: 'The result of each rule. Nothing is stored or delivered.',
      json: 'alertTestResult',
      headers: {
        ...headers,
        'Quorate-Gaps': readHeaders['Quorate-Gaps'],
        'Quorate-Unsettled': readHeaders['Quorate-Unsettled'],
      },
    },
  },
} as const satisfies Record<string, Route>;
