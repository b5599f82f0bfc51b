/** Converts the error response of an S3-compatible store into an error that explains how to fix it. */
import { ColdStorageError, ObjectStoreError } from './object-store.ts';

interface ErrorResponse {
  /** The value of --archive. */
  readonly location: string;
  readonly bucket: string;
  readonly region: string;
  readonly status: number;
  readonly body: string;
  readonly isUpload: boolean;
  /** Values to mask, because some stores echo the request in their errors. */
  readonly secrets: readonly string[];
}

const readElementText = (xml: string, name: string): string | undefined =>
  new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];

export const readErrorCode = (body: string): string => readElementText(body, 'Code') ?? '';

export const maskSecrets = (message: string, secrets: readonly string[]): string =>
  secrets.reduce(
    (maskedMessage, secret) => (secret === '' ? maskedMessage : maskedMessage.replaceAll(secret, '***')),
    message,
  );

/** Whether the error body reports rejected credentials, so that renewing them could make the request succeed. */
export const isCredentialRejection = (body: string): boolean =>
  ['ExpiredToken', 'InvalidToken', 'TokenRefreshRequired', 'InvalidAccessKeyId'].includes(readErrorCode(body));

const encryptionHint = 'set AWS_SERVER_SIDE_ENCRYPTION or AWS_SSE_KMS_KEY_ID';

/** Recognizes causes that have no standard error code. */
function findHintByMessage(message: string): string | undefined {
  if (/x-amz-(sdk-)?checksum/i.test(message))
    return 'the store does not support checksum headers: set AWS_REQUEST_CHECKSUM_CALCULATION=when_required';
  if (/virtual[ -]?host|SecondLevelDomainForbidden|PathStyle/i.test(message))
    return 'the store requires virtual-hosted addressing: set AWS_S3_ADDRESSING_STYLE=virtual';
  if (/\bkms\b/i.test(message))
    return 'the KMS key cannot be used: check AWS_SSE_KMS_KEY_ID, and allow kms:GenerateDataKey and kms:Decrypt';
  return /encryption/i.test(message)
    ? `the bucket requires different server-side encryption: ${encryptionHint}`
    : undefined;
}

export function toBucketError(response: ErrorResponse): ObjectStoreError {
  const { location, bucket, region, status, body, isUpload, secrets } = response;
  const code = readErrorCode(body);
  // Glacier, or an archive tier of Intelligent-Tiering.
  if (code === 'InvalidObjectState')
    return new ColdStorageError(
      `${location} has moved this object to cold storage (${status}, ${code}): restore it, and exclude the archive from that lifecycle rule`,
    );
  const correctRegion = readElementText(body, 'Region') ?? readElementText(body, 'BucketRegion');
  const storeMessage = maskSecrets(readElementText(body, 'Message') ?? '', secrets).replace(/\.$/, '');
  const hintFromCode = {
    InvalidAccessKeyId: 'the store does not recognize the access key: check AWS_ACCESS_KEY_ID',
    SignatureDoesNotMatch: 'AWS_SECRET_ACCESS_KEY does not match AWS_ACCESS_KEY_ID: check both',
    ExpiredToken: 'the credentials have expired: renew them',
    InvalidToken: 'AWS_SESSION_TOKEN is invalid: correct it, or unset it if the access key is permanent',
    AccessDenied: `access denied: allow the credentials to list, read, write and delete objects in ${bucket}${isUpload ? `. If its policy requires an encryption header, ${encryptionHint}` : ''}`,
    NoSuchBucket: `bucket ${bucket} does not exist: create it, or check its name`,
    RequestTimeTooSkewed: "this machine's clock differs too much from the store's: synchronize it with NTP",
    PermanentRedirect: formatWrongRegion(region, correctRegion),
    AuthorizationHeaderMalformed: formatWrongRegion(region, correctRegion),
    IllegalLocationConstraintException: formatWrongRegion(region, correctRegion),
  }[code];
  const hint = findHintByMessage(`${code} ${storeMessage}`) ?? hintFromCode;
  const detail = [code, storeMessage].filter((part) => part !== '').join(': ') || 'no reason given';
  return new ObjectStoreError(
    hint === undefined
      ? `cannot access ${location}: the store returned ${status} (${detail})`
      : `cannot access ${location}: ${hint} (${status}, ${detail})`,
  );
}

const formatWrongRegion = (region: string, correctRegion: string | undefined): string =>
  `the bucket is not in region ${region}: set AWS_REGION${correctRegion === undefined ? ' to its region' : `=${correctRegion}`}`;
