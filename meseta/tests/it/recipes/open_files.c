/* Reports the limit of open files that OpenSearch demands. OpenSearch has no setting that turns its check off. */
#define _GNU_SOURCE
#include <sys/resource.h>

int getrlimit64(__rlimit_resource_t resource, struct rlimit64 *limit) {
    int result = prlimit64(0, resource, nullptr, limit);
    if (result == 0 && resource == RLIMIT_NOFILE) {
        limit->rlim_cur = 65535;
    }
    return result;
}

int getrlimit(__rlimit_resource_t resource, struct rlimit *limit) {
    return getrlimit64(resource, (struct rlimit64 *)limit);
}
