export const DEFAULT_PREFIX = 'kinetis_queue';
