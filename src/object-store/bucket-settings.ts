/** Resolves the URL of a bucket, and the headers that its store requires. */
import { readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { partition } from '@aws-sdk/core/client';
import { toError } from '../common/errors.ts';
import { decodePemFile } from '../platform/text-file.ts';
import { type AwsConfig, warnAboutAwsSetting } from './aws-config.ts';
import { ObjectStoreError } from './object-store.ts';

export interface BucketSettings {
  readonly region: string;
  /** The URL to which keys are appended. It ends with a slash. */
  readonly baseUrl: string;
  /** False for stores that reject the `x-amz-checksum-*` headers. */
  readonly shouldSendChecksums: boolean;
  /** The server-side encryption headers of an upload. */
  readonly encryptionHeaders: Readonly<Record<string, string>>;
}

/** Throws `ObjectStoreError` for an invalid setting. */
export function resolveBucketSettings(bucket: string, config: AwsConfig): BucketSettings {
  const { getEnv, getProfileSetting } = config;
  const region = getEnv('AWS_REGION') ?? getEnv('AWS_DEFAULT_REGION') ?? getProfileSetting('region') ?? 'us-east-1';
  const checksumModes = ['request_checksum_calculation', 'response_checksum_validation'].map((name) =>
    parseChoice(`AWS_${name.toUpperCase()}`, readSetting(config, name), ['when_supported', 'when_required']),
  );
  return {
    region,
    baseUrl: resolveBaseUrl(bucket, region, config),
    shouldSendChecksums: !checksumModes.includes('when_required'),
    encryptionHeaders: resolveEncryptionHeaders(config),
  };
}

/** Returns the PEM certificates to trust instead of the default ones, or null. */
export async function readCaBundle(config: AwsConfig): Promise<string | null> {
  const path = readSetting(config, 'ca_bundle');
  if (path === undefined) return null;
  return readFile(path)
    .then((bytes) => decodePemFile(bytes, path))
    .catch((error: unknown) => {
      throw new ObjectStoreError(`failed to read AWS_CA_BUNDLE: ${toError(error).message}`);
    });
}

/** Reads a setting that is `AWS_NAME` in the environment and `name` in a profile. */
const readSetting = ({ getEnv, getProfileSetting }: AwsConfig, name: string): string | undefined =>
  getEnv(`AWS_${name.toUpperCase()}`) ?? getProfileSetting(name);

function parseChoice<Choice extends string>(
  name: string,
  value: string | undefined,
  choices: readonly Choice[],
): Choice | undefined {
  const choice = choices.find((candidate) => candidate.toLowerCase() === value?.toLowerCase());
  if (value !== undefined && choice === undefined)
    throw new ObjectStoreError(`${name} must be one of ${choices.join(', ')}, got ${JSON.stringify(value)}`);
  return choice;
}

function resolveBaseUrl(bucket: string, region: string, config: AwsConfig): string {
  const { getEnv, getProfileSetting, getServiceSetting } = config;
  const addressingStyle = parseChoice(
    'AWS_S3_ADDRESSING_STYLE',
    getEnv('AWS_S3_ADDRESSING_STYLE') ?? getProfileSetting('s3.addressing_style'),
    ['auto', 'path', 'virtual'],
  );
  const customEndpoint =
    getEnv('AWS_ENDPOINT_URL_S3') ??
    getEnv('AWS_ENDPOINT_URL') ??
    getServiceSetting('s3.endpoint_url') ??
    getProfileSetting('endpoint_url');
  const url = customEndpoint === undefined ? buildAwsEndpoint(region, config) : parseEndpoint(customEndpoint);
  const path = url.pathname.replace(/\/+$/, '');
  // The wildcard certificate of AWS does not cover a bucket name with a dot.
  const isVirtualHosted =
    addressingStyle === 'virtual' ||
    (addressingStyle !== 'path' && customEndpoint === undefined && !bucket.includes('.'));
  if (!isVirtualHosted) return `${url.origin}${path}/${bucket}/`;
  if (isIP(url.hostname) !== 0 || url.hostname.startsWith('['))
    throw new ObjectStoreError(
      `virtual-hosted addressing requires a host name in AWS_ENDPOINT_URL, but ${url.hostname} is an IP address`,
    );
  return `${url.protocol}//${bucket}.${url.host}${path}/`;
}

function buildAwsEndpoint(region: string, config: AwsConfig): URL {
  if (!/^[a-z\d-]+$/i.test(region))
    throw new ObjectStoreError(`AWS_REGION must be a region such as eu-west-1, got ${JSON.stringify(region)}`);
  const isEnabled = (name: string): boolean => {
    const value = readSetting(config, name)?.toLowerCase() ?? 'false';
    if (value !== 'true' && value !== 'false')
      warnAboutAwsSetting(`AWS_${name.toUpperCase()} is ignored: set it to true or false`);
    return value === 'true';
  };
  const service = `s3${isEnabled('use_fips_endpoint') ? '-fips' : ''}${isEnabled('use_dualstack_endpoint') ? '.dualstack' : ''}`;
  return new URL(`https://${service}.${region}.${partition(region).dnsSuffix}`);
}

function parseEndpoint(endpoint: string): URL {
  // The value is not repeated in this error, because it may contain a secret.
  if (endpoint.includes('@'))
    throw new ObjectStoreError(
      'AWS_ENDPOINT_URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead',
    );
  if (!/^https?:\/\//i.test(endpoint) || !URL.canParse(endpoint))
    throw new ObjectStoreError(`AWS_ENDPOINT_URL must be a URL such as https://s3.example.com:9000, got ${endpoint}`);
  return new URL(endpoint);
}

function resolveEncryptionHeaders({ getEnv }: AwsConfig): BucketSettings['encryptionHeaders'] {
  const keyId = getEnv('AWS_SSE_KMS_KEY_ID');
  const algorithm = parseChoice('AWS_SERVER_SIDE_ENCRYPTION', getEnv('AWS_SERVER_SIDE_ENCRYPTION'), [
    'AES256',
    'aws:kms',
    'aws:kms:dsse',
  ]);
  if (keyId === undefined) return algorithm === undefined ? {} : { 'x-amz-server-side-encryption': algorithm };
  if (algorithm === 'AES256')
    throw new ObjectStoreError('AWS_SSE_KMS_KEY_ID requires AWS_SERVER_SIDE_ENCRYPTION=aws:kms, got AES256');
  return {
    'x-amz-server-side-encryption': algorithm ?? 'aws:kms',
    'x-amz-server-side-encryption-aws-kms-key-id': keyId,
  };
}
