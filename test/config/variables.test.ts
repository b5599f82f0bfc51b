/** Unknown and empty `QUORATE_` variables never change what a command does without notice. */
import { describe, expect, test } from 'vitest';
import { listVariableWarnings, rejectDoubtfulVariables, settingTables } from '../../src/cli/known-settings.ts';
import { readSettings, toVariableName } from '../../src/config/settings.ts';

describe.each(['start', 'gateway', 'dev'])('quorate %s', (command) => {
  test.each([
    ['QUORATE_REDACT_CARD', 'QUORATE_REDACT_CARDS?'],
    ['quorate_redact', 'QUORATE_REDACT?'],
    ['export QUORATE_AUTH', 'not a known setting'],
    ['QUORATE_HTTP_PORT', 'not a known setting'],
    ['QUORATE_NODE_NAME', 'not a known setting'],
  ])('rejects the unknown variable %s', (name, message) => {
    expect(() => rejectDoubtfulVariables({ [name]: '1' }, command)).toThrow(message);
  });

  test('accepts the variables of Kubernetes, Docker links, the manual and other commands', () => {
    const environment = {
      QUORATE_SERVICE_HOST: '10.0.0.9',
      QUORATE_SERVICE_PORT_OTLP: '4318',
      QUORATE_PORT: 'tcp://10.0.0.9:4318',
      QUORATE_PORT_4318_TCP_ADDR: '10.0.0.9',
      QUORATE_PEERS_SERVICE_HOST: '10.0.0.8',
      QUORATE_N1_NAME: '/gateway/quorate-n1',
      QUORATE_N1_ENV_QUORATE_ID: 'n1',
      QUORATE_IMAGE: 'quorate',
      QUORATE_TOKEN: 'secret',
      QUORATE_ARCHIVE_TRACE_WINDOW: '6h',
      QUORATE_BACKUP_KEEP: '35d',
      QUORATE_YES: '',
      QUORATE_UNUSED: '',
    };
    expect(() => rejectDoubtfulVariables(environment, command)).not.toThrow();
    expect(listVariableWarnings(environment, command)).toEqual([]);
  });
});

test.each(['', '""', ' \r'])('a node rejects the empty boolean %j, which may have been meant as true', (text) => {
  expect(() => rejectDoubtfulVariables({ QUORATE_REDACT_CARDS: text }, 'start')).toThrow('true or false');
});

test('a client command only warns about an unknown variable', () => {
  const environment = { QUORATE_LOGLEVEL: 'debug' };
  expect(() => rejectDoubtfulVariables(environment, 'trace')).not.toThrow();
  expect(listVariableWarnings(environment, 'trace')).toEqual([expect.stringContaining('QUORATE_LOG_LEVEL')]);
});

test('an empty variable sets no flag of any command, including --yes and --force', () => {
  for (const table of settingTables) {
    const variables = Object.entries(table).map(([name, { variableStem }]) => toVariableName(variableStem ?? name));
    const environment = Object.fromEntries(variables.map((variable) => [variable, '']));
    expect(readSettings(table, { flags: {}, environment, readFile: () => '' }).values).toEqual({});
  }
});
