-- Times are seconds since 1970. `api::usage::EndedTask` describes the columns.
CREATE TABLE IF NOT EXISTS tasks (
    revision INTEGER NOT NULL,
    id TEXT NOT NULL,
    job TEXT NOT NULL,
    task_index INTEGER NOT NULL,
    team TEXT NOT NULL,
    submitter TEXT,
    account TEXT NOT NULL,
    kind TEXT NOT NULL,
    class TEXT NOT NULL,
    priority INTEGER NOT NULL,
    role TEXT NOT NULL,
    nodes INTEGER,
    time_limit_secs REAL,
    cpus REAL NOT NULL,
    mem REAL NOT NULL,
    gpus REAL NOT NULL,
    resources TEXT NOT NULL,
    agent_id TEXT NOT NULL,
    host TEXT NOT NULL,
    submitted_at REAL NOT NULL,
    launched_at REAL NOT NULL,
    started_at REAL,
    ended_at REAL NOT NULL,
    state TEXT NOT NULL,
    reason TEXT,
    exit_status INTEGER,
    failed INTEGER NOT NULL,
    cpu_ms INTEGER,
    peak_mem_bytes INTEGER,
    gpu_percent INTEGER,
    peak_gpu_mem_bytes INTEGER,
    UNIQUE (launched_at, id)
) STRICT;
CREATE INDEX IF NOT EXISTS tasks_by_revision ON tasks (revision);
CREATE INDEX IF NOT EXISTS tasks_by_end ON tasks (ended_at, id);

-- The ended batch jobs and array tasks. `document` is an `api::jobs::JobRow` as JSON, and the other columns find it.
CREATE TABLE IF NOT EXISTS jobs (
    number INTEGER PRIMARY KEY,
    job_number INTEGER NOT NULL,
    revision INTEGER NOT NULL,
    ended_at REAL NOT NULL,
    title TEXT,
    submitter TEXT,
    account TEXT,
    document TEXT NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS jobs_by_revision ON jobs (revision);
CREATE INDEX IF NOT EXISTS jobs_by_end ON jobs (ended_at);
CREATE INDEX IF NOT EXISTS jobs_by_job ON jobs (job_number);

CREATE INDEX IF NOT EXISTS tasks_by_team ON tasks (team, ended_at);
CREATE INDEX IF NOT EXISTS jobs_by_team ON jobs (coalesce(document ->> 'team', 'default'), ended_at);

-- Each team's number of records in both tables, their estimated size, and the end of the last one that was removed for lack of space.
CREATE TABLE IF NOT EXISTS teams (
    name TEXT PRIMARY KEY,
    records INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    trimmed_before REAL NOT NULL
) STRICT;
CREATE TRIGGER IF NOT EXISTS task_added AFTER INSERT ON tasks BEGIN
    INSERT INTO teams VALUES (new.team, 1, 250 + octet_length(new.id || new.job || new.resources), 0)
    ON CONFLICT DO UPDATE SET records = records + 1, bytes = bytes + excluded.bytes; END;
CREATE TRIGGER IF NOT EXISTS task_removed AFTER DELETE ON tasks BEGIN
    UPDATE teams SET records = records - 1, bytes = bytes - 250 - octet_length(old.id || old.job || old.resources)
    WHERE name = old.team; END;
CREATE TRIGGER IF NOT EXISTS job_added AFTER INSERT ON jobs BEGIN
    INSERT INTO teams VALUES (coalesce(new.document ->> 'team', 'default'), 1, octet_length(new.document), 0)
    ON CONFLICT DO UPDATE SET records = records + 1, bytes = bytes + excluded.bytes; END;
CREATE TRIGGER IF NOT EXISTS job_removed AFTER DELETE ON jobs BEGIN
    UPDATE teams SET records = records - 1, bytes = bytes - octet_length(old.document)
    WHERE name = coalesce(old.document ->> 'team', 'default'); END;

-- Has one row, which `Coverage` describes.
CREATE TABLE IF NOT EXISTS coverage (complete INTEGER NOT NULL, lost_before REAL NOT NULL) STRICT;
INSERT INTO coverage (complete, lost_before) SELECT 0, 0 WHERE NOT EXISTS (SELECT * FROM coverage);
