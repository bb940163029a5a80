-- Times are seconds since 1970. `api::usage::EndedTask` and `api::jobs::JobRow` describe the columns.

-- Each team's number of attempts and jobs, their estimated size, and the end of the last one that was removed for lack of space.
CREATE TABLE IF NOT EXISTS teams (
    id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    records INTEGER NOT NULL DEFAULT 0,
    bytes INTEGER NOT NULL DEFAULT 0,
    trimmed_before REAL NOT NULL DEFAULT 0
) STRICT;
CREATE INDEX IF NOT EXISTS trimmed_teams ON teams (trimmed_before);

-- The values that many records have in common, as JSON. `team` is charged for the space, and is 0 for an agent.
CREATE TABLE IF NOT EXISTS shared (
    id INTEGER PRIMARY KEY,
    team INTEGER NOT NULL,
    uses INTEGER NOT NULL,
    hash INTEGER NOT NULL,
    document TEXT NOT NULL
) STRICT;
-- An index of the documents themselves would take an overflow page for each one above about 1,000 bytes.
CREATE INDEX IF NOT EXISTS shared_by_hash ON shared (team, hash);

-- The ended tasks. `settings` and `agent` refer to `shared`. `job_base` is the name without the team and the run.
CREATE TABLE IF NOT EXISTS attempts (
    revision INTEGER NOT NULL,
    team INTEGER NOT NULL,
    settings INTEGER NOT NULL,
    agent INTEGER NOT NULL,
    id TEXT NOT NULL,
    job_base TEXT NOT NULL,
    job_suffix TEXT NOT NULL,
    task_index INTEGER NOT NULL,
    submitted_at REAL NOT NULL,
    launched_at REAL NOT NULL,
    started_at REAL,
    ended_at REAL NOT NULL,
    cpu_ms INTEGER,
    peak_mem_bytes INTEGER,
    gpu_percent INTEGER,
    peak_gpu_mem_bytes INTEGER
) STRICT;
-- The end of an ID distinguishes the tasks that were launched together, in much less space than the whole ID.
CREATE INDEX IF NOT EXISTS attempts_by_launch ON attempts (launched_at, substr(id, -4));
CREATE INDEX IF NOT EXISTS attempts_by_revision ON attempts (revision);
CREATE INDEX IF NOT EXISTS attempts_by_end ON attempts (ended_at);
CREATE INDEX IF NOT EXISTS attempts_by_team ON attempts (team, ended_at);
CREATE INDEX IF NOT EXISTS attempts_by_job ON attempts (job_base, ended_at);

-- The ended tasks with all their values, for the queries of operators.
CREATE VIEW IF NOT EXISTS tasks AS SELECT
    revision,
    attempts.id AS id,
    job_base || job_suffix AS job,
    task_index,
    teams.name AS team,
    coalesce(settings.document ->> '$[16]', teams.name) AS charged_to,
    settings.document ->> '$[0]' AS submitter,
    settings.document ->> '$[1]' AS account,
    settings.document ->> '$[2]' AS kind,
    settings.document ->> '$[3]' AS class,
    settings.document ->> '$[17]' AS qos,
    settings.document ->> '$[4]' AS priority,
    settings.document ->> '$[5]' AS role,
    settings.document ->> '$[6]' AS nodes,
    settings.document ->> '$[7]' AS time_limit_secs,
    settings.document ->> '$[8]' AS cpus,
    settings.document ->> '$[9]' AS mem,
    settings.document ->> '$[10]' AS gpus,
    settings.document ->> '$[11]' AS resources,
    agent.document ->> '$[0]' AS agent_id,
    agent.document ->> '$[1]' AS host,
    submitted_at,
    launched_at,
    started_at,
    ended_at,
    settings.document ->> '$[12]' AS state,
    settings.document ->> '$[13]' AS reason,
    settings.document ->> '$[14]' AS exit_status,
    settings.document ->> '$[15]' AS failed,
    cpu_ms,
    peak_mem_bytes,
    gpu_percent,
    peak_gpu_mem_bytes,
    job_base
FROM attempts
    JOIN teams ON teams.id = attempts.team
    JOIN shared AS settings ON settings.id = attempts.settings
    JOIN shared AS agent ON agent.id = attempts.agent;

-- The ended batch jobs and array tasks. The first columns are `job_rows::OWN_FIELDS`, and `settings` refers to the other
-- fields in `shared`. Only the row of exactly one array task has a `task_index`. `steps` is JSON.
CREATE TABLE IF NOT EXISTS jobs (
    number INTEGER PRIMARY KEY,
    job_number INTEGER NOT NULL,
    task_index INTEGER,
    task_offset INTEGER,
    name TEXT,
    title TEXT,
    first_host TEXT,
    submitted_at REAL,
    started_at REAL,
    ended_at REAL NOT NULL,
    cpu_ms INTEGER,
    peak_mem_bytes INTEGER,
    gpu_percent INTEGER,
    peak_gpu_mem_bytes INTEGER,
    steps BLOB,
    revision INTEGER NOT NULL,
    team INTEGER NOT NULL,
    settings INTEGER NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS jobs_by_revision ON jobs (revision);
CREATE INDEX IF NOT EXISTS jobs_by_end ON jobs (ended_at);
CREATE INDEX IF NOT EXISTS jobs_by_team ON jobs (team, ended_at);
CREATE INDEX IF NOT EXISTS jobs_by_task ON jobs (job_number, task_index);
CREATE INDEX IF NOT EXISTS jobs_by_title ON jobs (title, ended_at);

CREATE TRIGGER IF NOT EXISTS attempt_added AFTER INSERT ON attempts BEGIN
    UPDATE teams SET records = records + 1, bytes = bytes + 180 + 3 * octet_length(new.job_base) WHERE id = new.team;
END;
CREATE TRIGGER IF NOT EXISTS attempt_removed AFTER DELETE ON attempts BEGIN
    UPDATE teams SET records = records - 1, bytes = bytes - 180 - 3 * octet_length(old.job_base) WHERE id = old.team;
    UPDATE shared SET uses = uses - 1 WHERE id IN (old.settings, old.agent);
    DELETE FROM shared WHERE id IN (old.settings, old.agent) AND uses = 0;
END;
CREATE TRIGGER IF NOT EXISTS job_added AFTER INSERT ON jobs BEGIN
    UPDATE teams SET records = records + 1, bytes = bytes + 150 + octet_length(concat(new.name, new.title, new.title))
        + coalesce(octet_length(new.steps), 0)
    WHERE id = new.team;
END;
CREATE TRIGGER IF NOT EXISTS job_removed AFTER DELETE ON jobs BEGIN
    UPDATE teams SET records = records - 1, bytes = bytes - 150 - octet_length(concat(old.name, old.title, old.title))
        - coalesce(octet_length(old.steps), 0)
    WHERE id = old.team;
    UPDATE shared SET uses = uses - 1 WHERE id = old.settings;
    DELETE FROM shared WHERE id = old.settings AND uses = 0;
END;
-- A document is charged twice, because it can leave half of its page empty.
CREATE TRIGGER IF NOT EXISTS shared_added AFTER INSERT ON shared BEGIN
    UPDATE teams SET bytes = bytes + 2 * octet_length(new.document) WHERE id = new.team;
END;
CREATE TRIGGER IF NOT EXISTS shared_removed AFTER DELETE ON shared BEGIN
    UPDATE teams SET bytes = bytes - 2 * octet_length(old.document) WHERE id = old.team;
END;

-- Has one row, which `Coverage` describes.
CREATE TABLE IF NOT EXISTS coverage (complete INTEGER NOT NULL, lost_before REAL NOT NULL) STRICT;
INSERT INTO coverage (complete, lost_before) SELECT 0, 0 WHERE NOT EXISTS (SELECT * FROM coverage);
