import { describe, expect, it } from 'vitest';
import {
  backupSettings,
  traceGetSettings,
  connectionSettings,
  readCommandSettings,
} from '../../src/config/command-flags.ts';

describe('settings of client commands', () => {
  it('take flags, then the environment, then defaults', () => {
    const settings = readCommandSettings(traceGetSettings, {
      flags: { consistency: 'stale' },
      environment: { QUORATE_URL: 'http://n2:4318/' },
    });
    const files = { 'token-file': null, 'ca-file': null, certificate: null };
    expect(settings).toEqual({ url: 'http://n2:4318', consistency: 'stale', format: 'tree', json: false, ...files });
  });

  it('refuse what is no HTTP address', () => {
    const reading = (url: string) => () => readCommandSettings(connectionSettings, { flags: { url }, environment: {} });
    expect(reading('ftp://n1')).toThrow(
      '--url: "ftp://n1" is not an HTTP address. Use for example http://127.0.0.1:4318.',
    );
    expect(reading('n1')).toThrow('is not an HTTP address');
  });

  it('take HOST:PORT for an HTTP address', () => {
    const { url } = readCommandSettings(connectionSettings, { flags: { url: 'localhost:4318' }, environment: {} });
    expect(url).toBe('http://localhost:4318');
  });

  it('refuse flags of other commands', () => {
    expect(() => readCommandSettings(connectionSettings, { flags: { format: 'json' }, environment: {} })).toThrow(
      '--format is not a setting of this command. The settings are --url, --token-file, --ca-file, --certificate.',
    );
  });

  it('say what to give where a command needs a flag', () => {
    expect(() => readCommandSettings(backupSettings, { flags: {}, environment: {} })).toThrow(
      '--to is missing. Give --to DIR, the directory of the backup.',
    );
  });
});
