/** `quorate alert list` and `quorate alert test`. Both exit with code 1 if their result is incomplete. */
import { readFile } from 'node:fs/promises';
import type { AlertsResponse, AlertTestResponse } from '../../../common/alert-types.ts';
import { pluralize } from '../../../common/format.ts';
import { limits } from '../../../common/limits.ts';
import { connectionSettings, jsonSetting } from '../../../config/client-flags.ts';
import { parseTime } from '../../../config/flag-values.ts';
import { describeFileError, defineSettings } from '../../../config/settings.ts';
import { decodeTextFile } from '../../../platform/text-file.ts';
import type { AlertRule } from '../../../service/alerts/alert-rule.ts';
import { clientTimeoutMs, fetchResponse, parseJsonBody } from '../../client/fetch-json.ts';
import { fetchLongQuery } from '../../client/long-query.ts';
import { CommandError } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { formatAlertTime, renderAlertRules, renderBacktest } from '../../output/alert-report.ts';
import { formatJsonLine, sanitizeForTerminal } from '../../output/terminal-text.ts';

/** Prints a response, and then fails if it came from a gateway with further cells. */
function printResponse<Body>(
  { json }: { readonly json: boolean | null },
  { body, headers }: { readonly body: Body; readonly headers: Headers },
  render: (body: Body) => readonly string[],
): void {
  process.stdout.write(
    json
      ? formatJsonLine(body)
      : render(body)
          .map((line) => `${sanitizeForTerminal(line)}\n`)
          .join(''),
  );
  const skippedCells = headers.get('quorate-skipped-cells');
  if (skippedCells === null) return;
  throw new CommandError(
    `the result covers only the first cell, not ${sanitizeForTerminal(skippedCells)}: set --url to a node of each cell`,
  );
}

const alertListSettings = defineSettings({ json: jsonSetting, ...connectionSettings });

const alertTestSettings = defineSettings({
  from: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'Start of the time range: an age such as 24h, or a timestamp such as "2026-12-21 13:52".',
    parse: parseTime,
    default: '<one hour before the end>',
  },
  to: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'End of the time range, in the same format as --from.',
    parse: parseTime,
    default: '<now>',
  },
  ...alertListSettings,
});

export const alertList = defineClientCommand({
  command: 'list',
  describe: 'List the alert rules, with their state and open traces',
  settings: alertListSettings,
  run: async (settings) => {
    const { headers, body: bytes } = await fetchResponse(settings.url, '/api/v1/alerts');
    const body = parseJsonBody(settings.url, new TextDecoder().decode(bytes)) as AlertsResponse;
    printResponse(settings, { headers, body }, renderAlertRules);
  },
});

export const alertTest = defineClientCommand({
  command: 'test <file>',
  describe: 'Check a rules file, and show what it would have done in the past',
  args: { file: 'A YAML file of alert rules' },
  settings: alertTestSettings,
  examples: { '$0 alert test rules.yaml --from 24h': '' },
  run: async (settings, argv) => {
    const { from, to } = settings;
    const { content, rules } = await readRules(String(argv['file']));
    const { formatMeasuredValue } = await import('../../../service/alerts/window-measurement.ts');
    const render = (response: AlertTestResponse): string[] => [
      `Tested ${pluralize(rules.length, 'rule')} from ${formatAlertTime(response.fromMs)} to ${formatAlertTime(response.toMs)}.`,
      ...response.rules.flatMap((result, index) => {
        const rule = rules[index];
        return renderBacktest(result, (value) => (rule?.kind === 'threshold' ? formatMeasuredValue(rule, value) : ''));
      }),
    ];
    const query = new URLSearchParams({ ...(from && { from }), ...(to && { to }) });
    const response = await fetchLongQuery<AlertTestResponse>(settings.url, `/api/v1/alerts/test?${String(query)}`, {
      body: { rules: content },
      idleTimeoutMs: clientTimeoutMs + limits.alertTestMs,
    });
    printResponse(settings, response, render);
    const incompleteCount = response.body.rules.filter(({ skipped }) => skipped.length > 0).length;
    if (incompleteCount > 0) throw new CommandError(`the test is incomplete for ${pluralize(incompleteCount, 'rule')}`);
  },
});

async function readRules(path: string): Promise<{ readonly content: string; readonly rules: readonly AlertRule[] }> {
  const { parseRulesFile } = await import('../../../api/alerts/rules-file.ts');
  try {
    const content = decodeTextFile(await readFile(path));
    return { content, rules: parseRulesFile(content).rules };
  } catch (error) {
    throw new CommandError(`${path} ${describeFileError(error)}`, { cause: error });
  }
}
