/** Reads the environment variables and the profile that configure AWS tools. */
import { readFile } from 'node:fs/promises';
import { getHomeDir, loadSharedConfigFiles } from '@smithy/shared-ini-file-loader';
import { ObjectStoreError } from './object-store.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Each lookup returns undefined for a missing or empty value. */
export interface AwsConfig {
  readonly profileName: string;
  /** The paths of the profile files, if environment variables override them. */
  readonly profilePaths: { readonly filepath?: string; readonly configFilepath?: string };
  readonly getEnv: (name: string) => string | undefined;
  /** A nested setting has a dot in its name: `s3.addressing_style`. */
  readonly getProfileSetting: (name: string) => string | undefined;
  /** A setting in the `services` section that the profile refers to. */
  readonly getServiceSetting: (name: string) => string | undefined;
}

/**
 * Removes what tools add around a value: the final newline of a Kubernetes Secret made from a file, the carriage return
 * or byte order mark of a Windows editor, and the quotes that `docker run --env-file` keeps.
 */
export const normalizeValue = (value: string | undefined): string | undefined =>
  value
    ?.trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim() || undefined;

const reportedWarnings = new Set<string>();

/** Reports an ignored setting on stderr. The settings are read for every request, so each is reported only once. */
export function warnAboutAwsSetting(message: string): void {
  if (!reportedWarnings.has(message)) process.emitWarning(message);
  reportedWarnings.add(message);
}

/** The SDK's loader omits a profile without settings, which is a valid way to select the machine's role. */
async function hasProfileHeading(name: string, paths: AwsConfig['profilePaths']): Promise<boolean> {
  const { configFilepath = '~/.aws/config', filepath = '~/.aws/credentials' } = paths;
  const hasHeading = async (path: string, prefix: string): Promise<boolean> => {
    const text = await readFile(path.replace(/^~(?=\/)/, getHomeDir), 'utf8').catch(() => '');
    return new RegExp(`^\\s*\\[${prefix}${RegExp.escape(name)}\\]`, 'm').test(text);
  };
  return (await hasHeading(configFilepath, 'profile ')) || hasHeading(filepath, '');
}

/**
 * Rereads the files on every call, because keys can be rotated while a node runs. Throws `ObjectStoreError` if the
 * selected profile does not exist and requests would be signed with another identity instead.
 */
export async function loadAwsConfig(environment: Environment): Promise<AwsConfig> {
  const getEnv = (name: string): string | undefined => normalizeValue(environment[name]);
  const profileName = getEnv('AWS_PROFILE') ?? 'default';
  const [filepath, configFilepath] = [getEnv('AWS_SHARED_CREDENTIALS_FILE'), getEnv('AWS_CONFIG_FILE')];
  const profilePaths = {
    ...(filepath !== undefined && { filepath }),
    ...(configFilepath !== undefined && { configFilepath }),
  };
  const { configFile, credentialsFile } = await loadSharedConfigFiles({ ignoreCache: true, ...profilePaths });
  const settings = { ...configFile[profileName], ...credentialsFile[profileName] };
  if (
    profileName !== 'default' &&
    Object.keys(settings).length === 0 &&
    !(await hasProfileHeading(profileName, profilePaths))
  ) {
    const problem = `AWS_PROFILE is ${JSON.stringify(profileName)}, but the AWS config and credentials files have no such profile: correct or unset it`;
    // Keys in the environment take precedence over those of any profile.
    if (getEnv('AWS_ACCESS_KEY_ID') === undefined) throw new ObjectStoreError(problem);
    warnAboutAwsSetting(problem);
  }
  const getProfileSetting = (name: string): string | undefined => normalizeValue(settings[name]);
  const servicesSection = configFile[`services.${getProfileSetting('services')}`];
  if (servicesSection === undefined && getProfileSetting('services') !== undefined)
    warnAboutAwsSetting(`the AWS profile ${profileName} refers to a services section that does not exist`);
  return {
    profileName,
    profilePaths,
    getEnv,
    getProfileSetting,
    getServiceSetting: (name) => normalizeValue(servicesSection?.[name]),
  };
}
