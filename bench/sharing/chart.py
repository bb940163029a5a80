"""Draws the allocation of both runs and the gains as SVG. The picture has its own background, so it suits light and dark pages."""
from workload import HOST_CPUS, HOSTS, PARTITION_HOSTS

NAMES = {"spark": "Spark", "flink": "Flink", "mpi": "MPI", "service": "Service"}
# People with deficient color vision can distinguish these. Source: Okabe and Ito.
COLORS = {"spark": "#e69f00", "flink": "#0072b2", "mpi": "#009e73", "service": "#cc79a7"}
TEXT = "#1c2733"
LINES = "#9aa5b1"
BACKGROUND = "#f6f8fa"
CPUS = HOSTS * HOST_CPUS
TICK_SECONDS = 60

WIDTH = 820
LEFT = 84
RIGHT = 790
PLOT_HEIGHT = 144
STATIC_TOP = 44
SHARED_TOP = 256
GAINS_TOP = 468
ROW_HEIGHT = 26
BAR_WIDTH = 260


def text(x, y, content, anchor="start", weight="normal"):
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" font-weight="{weight}">{content}</text>'


def line(x1, y1, x2, y2, color=LINES):
    return f'<path d="M{x1:.1f} {y1:.1f}L{x2:.1f} {y2:.1f}" stroke="{color}"/>'


def change(result):
    return f"{result['measure']}: {result['static']:.0f} {result['unit']} static, {result['shared']:.0f} {result['unit']} shared"


def outline(xs, ys):
    """Returns the corners of a line of steps, in which each height holds until the next x."""
    corners = [(xs[0], ys[0])]
    for x, before, after in zip(xs[1:], ys, ys[1:]):
        if before != after:
            corners += [(x, before), (x, after)]
    return corners + [(xs[-1], ys[-1])]


def allocation(run, title, top, seconds, has_partitions):
    """Yields a chart of stacked areas. With partitions, each tenant's area starts at the bottom of its partition."""

    def x(moment):
        return LEFT + (RIGHT - LEFT) * moment / seconds

    def y(cpus):
        return top + PLOT_HEIGHT * (1 - cpus / CPUS)

    yield text(LEFT, top - 12, title, weight="bold")
    yield f'<rect x="{LEFT}" y="{top}" width="{RIGHT - LEFT}" height="{PLOT_HEIGHT}" fill="#fff" stroke="{LINES}"/>'
    samples = run["samples"]
    xs = [x(sample["at"]) for sample in samples] + [x(run["seconds"])]
    floors = [0] * len(samples)
    for index, tenant in enumerate(run["workload"]):
        if has_partitions:
            floors = [index * PARTITION_HOSTS * HOST_CPUS] * len(samples)
        ceilings = [floor + sample["cpus"][tenant] for floor, sample in zip(floors, samples)]
        corners = outline(xs, [y(cpus) for cpus in ceilings]) + outline(xs, [y(cpus) for cpus in floors])[::-1]
        points = " ".join(f"{across:.1f},{down:.1f}" for across, down in corners)
        yield f'<polygon points="{points}" fill="{COLORS[tenant]}"/>'
        floors = ceilings
    for hosts in range(0, HOSTS + 1, PARTITION_HOSTS):
        height = y(hosts * HOST_CPUS)
        yield text(LEFT - 8, height + 5, f"{hosts} hosts" if hosts == HOSTS else hosts, anchor="end")
        if has_partitions:
            yield line(LEFT, height, RIGHT, height)
    for moment in range(0, int(seconds) + 1, TICK_SECONDS):
        yield line(x(moment), y(0), x(moment), y(0) + 5)
        yield text(x(moment), y(0) + 20, f"{moment // 60} min", anchor="middle")


def gains(results):
    """Yields a bar for each tenant. The bars also serve as the legend."""
    scale = BAR_WIDTH / max(1, *(result["gain"] for result in results.values()))
    yield text(LEFT, GAINS_TOP - 12, "Gain from sharing (a tenant below 1 has lost)", weight="bold")
    for index, (tenant, result) in enumerate(results.items()):
        top = GAINS_TOP + index * ROW_HEIGHT
        yield text(LEFT - 8, top + 15, NAMES[tenant], anchor="end")
        yield f'<rect x="{LEFT}" y="{top}" width="{result["gain"] * scale:.1f}" height="20" fill="{COLORS[tenant]}"/>'
        yield text(LEFT + BAR_WIDTH + 10, top + 15, f"{result['gain']:.2f}", weight="bold")
        yield text(LEFT + BAR_WIDTH + 50, top + 15, change(result))
    bottom = GAINS_TOP + len(results) * ROW_HEIGHT
    yield line(LEFT + scale, GAINS_TOP - 4, LEFT + scale, bottom, TEXT)
    yield text(LEFT + scale, bottom + 16, "1", anchor="middle")


def draw(static, shared, results):
    height = GAINS_TOP + len(results) * ROW_HEIGHT + 30
    seconds = max(static["seconds"], shared["seconds"])
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" '
        f'font-family="Helvetica, Arial, sans-serif" font-size="14" fill="{TEXT}">',
        "<title>The same workload on static partitions and on a shared cluster</title>",
        f'<rect width="{WIDTH}" height="{height}" rx="8" fill="{BACKGROUND}"/>',
        *allocation(static, "Allocated hosts with static partitions", STATIC_TOP, seconds, has_partitions=True),
        *allocation(shared, "Allocated hosts in the shared cluster", SHARED_TOP, seconds, has_partitions=False),
        *gains(results),
        "</svg>\n",
    ])
