import type { NextConfig } from 'next';

// Keeps `next dev` from writing its own notes into this folder.
const config: NextConfig = { agentRules: false, experimental: { agentUpgrade: false } };

export default config;
