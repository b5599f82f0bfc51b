/**
 * Generates the values schema of the Helm chart in cluster/chart. Helm rejects any value that the schema does not list,
 * such as a misspelled setting.
 */
import { gatewaySettings } from '../../src/config/gateway-flags.ts';
import { nodeSettings } from '../../src/config/node-flags.ts';

/** Flags that the chart sets itself, so that they match its manifests. */
const managedFlags = new Set([
  'check-settings',
  'id',
  'data',
  'cluster',
  'join',
  'http',
  'grpc',
  'peer',
  'advertise',
  'tls',
  'peer-tls',
]);
/** Includes `token-file`, because with --auth the preStop hook needs a token. */
const nodeSettingNames = [...Object.keys(nodeSettings).filter((name) => !managedFlags.has(name)), 'token-file'];

const objectSchema = (properties: Readonly<Record<string, object>>): object => ({
  type: 'object',
  additionalProperties: false,
  properties,
});
const stringSchema = { type: 'string' };
const booleanSchema = { type: 'boolean' };
const listSchema = { type: 'array', items: { type: 'object' } };
const stringMapSchema = { type: 'object', additionalProperties: stringSchema };
const anyFlagSchema = { type: ['string', 'number', 'boolean'] };
/** Helm reads an unquoted `off` as false. Rejecting it here keeps the pods from failing at startup. */
const packAfterSchema = { ...stringSchema, description: "An age such as 5m, or 'off' in quotes." };
const flagsSchema = (names: readonly string[]): object =>
  objectSchema(
    Object.fromEntries(names.map((name) => [name, name === 'pack-after' ? packAfterSchema : anyFlagSchema])),
  );

export function renderChartSchema(): string {
  const schema = {
    $schema: 'http://json-schema.org/draft-07/schema#',
    ...objectSchema({
      replicas: { enum: [3, 5] },
      minDomains: { type: ['boolean', 'integer'], minimum: 0 },
      image: stringSchema,
      settings: flagsSchema(nodeSettingNames),
      gatewaySettings: flagsSchema(Object.keys(gatewaySettings).filter((name) => !managedFlags.has(name))),
      backup: objectSchema({
        ...Object.fromEntries(
          ['to', 'every', 'keep', 'url', 'token-file', 'image'].map((name) => [name, stringSchema]),
        ),
        env: listSchema,
        resources: { type: 'object' },
        affinity: { type: 'object' },
      }),
      secret: stringSchema,
      teamSettings: { type: ['object', 'string', 'null'] },
      alertRules: { type: ['object', 'string', 'null'] },
      env: listSchema,
      envFrom: listSchema,
      volumes: listSchema,
      volumeMounts: listSchema,
      serviceAccount: objectSchema({
        create: booleanSchema,
        name: stringSchema,
        annotations: stringMapSchema,
        automountToken: booleanSchema,
      }),
      imagePullSecrets: listSchema,
      tolerations: listSchema,
      nodeSelector: stringMapSchema,
      affinity: { type: 'object' },
      podAnnotations: stringMapSchema,
      podSecurityContext: { type: 'object' },
      storage: objectSchema({ size: stringSchema, class: stringSchema }),
      resources: { type: 'object' },
      gateways: { type: 'integer', minimum: 0 },
      tls: booleanSchema,
      monitoring: booleanSchema,
      monitoringLabels: stringMapSchema,
      manualUrl: { type: 'string', pattern: '^(https?://\\S+)?$' },
      // Helm adds these two when the chart is used as a subchart.
      global: { type: 'object' },
      enabled: booleanSchema,
    }),
  };
  return `${JSON.stringify(schema, null, 2)}\n`;
}
