/* Checks that the world has as many ranks as the first argument says, and that they can exchange data.
 * With a second argument, the last rank calls MPI_Abort ("abort") or exits early ("exit"). */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* With UCX over TCP, MPICH 4.0 can hang in MPI_Finalize under any launcher: a rank stops answering once its own
 * connections are flushed (MPICH's pull request 6596). That cannot happen if every rank has sent to every other one, and
 * if all have left their last call before the first one finalizes. So the ranks meet at a file. */
static void prepare_to_finalize(int size) {
    char name[64];
    int sent[64] = {}, received[64];
    struct stat meeting;
    snprintf(name, sizeof name, "meeting-%s", getenv("MESETA_JOB_NUMBER"));
    MPI_Alltoall(sent, 1, MPI_INT, received, 1, MPI_INT, MPI_COMM_WORLD);
    FILE *file = fopen(name, "a");
    fputc('.', file);
    fclose(file);
    while (stat(name, &meeting) == 0 && meeting.st_size < size) {
        usleep(10000);
    }
}

int main(int argc, char **argv) {
    int rank, size, sum, neighbours;
    MPI_Comm node;
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    if (size != atoi(argv[1])) {
        printf("wrong size %d\n", size);
        return 1;
    }
    if (argc > 2 && rank == size - 1) {
        if (strcmp(argv[2], "abort") == 0) {
            MPI_Abort(MPI_COMM_WORLD, 7);
        }
        return 5;
    }
    MPI_Allreduce(&rank, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    MPI_Comm_split_type(MPI_COMM_WORLD, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL, &node);
    MPI_Comm_size(node, &neighbours);
    printf("rank %d of %d, sum %d, %d on this node\n", rank, size, sum, neighbours);
    prepare_to_finalize(size);
    MPI_Finalize();
    return 0;
}
