/** The flags that several command groups share, such as those for connecting to a cluster. */
import { invalidTenantNameMessage, isTenantName } from '../common/tenants.ts';
import { parseUrl, createBooleanSetting, splitList } from './flag-values.ts';
import { credentialSettings } from './node-credentials.ts';
import { InvalidValue, defineSettings, type Settings } from './settings.ts';

export const tenantSettings = {
  tenant: {
    kind: 'list',
    placeholder: 'NAME',
    description:
      'Tenant to use, sent as the X-Scope-OrgID header. Read requests accept several tenants, as in "prod|staging".',
    parse: (text) => {
      const names = [...new Set(text.split(/[|,]/).map((name) => name.trim()))];
      return names.every(isTenantName)
        ? names
        : new InvalidValue(`is not a valid tenant. Separate several with "|". Each name ${invalidTenantNameMessage}`);
    },
    default: "<the client's tenants>",
  },
} as const satisfies Settings;

function parseNodeUrls(text: string): readonly string[] | InvalidValue {
  // A separator can also be part of a single URL's path.
  const hasOneUrl = /^https?:\/\/[^\s,;/]+\/[^\s,;:][^:]*$/i.test(text);
  const urls = (hasOneUrl ? [text] : splitList(text)).map(parseUrl);
  const validUrls = urls.filter((url) => typeof url === 'string');
  return validUrls.length > 0 && validUrls.length === urls.length
    ? [...new Set(validUrls)]
    : new InvalidValue(
        'is not a valid URL. Use HTTP or HTTPS URLs, separated by commas, for example http://127.0.0.1:4318',
      );
}

/** Settings of every command that connects to a running cluster. */
export const connectionSettings = defineSettings({
  url: {
    kind: 'list',
    placeholder: 'URL',
    description: 'URL of a node, or of several, separated by commas. The command uses the first that is ready.',
    parse: parseNodeUrls,
    default: 'http://127.0.0.1:4318',
  },
  ...credentialSettings,
  ...tenantSettings,
});

export const jsonSetting = createBooleanSetting('Prints one JSON object instead of a table.');

/** `--ticket`: the case reference that is recorded with a deletion or legal hold. Each command adds a description. */
export const ticketSetting = {
  kind: 'text' as const,
  placeholder: 'TICKET',
  parse: (text: string) =>
    text.trim() === '' ? new InvalidValue('is empty. Specify a ticket, for example "case 12"') : text.trim(),
};
