/* ranks RANKS SECONDS: sleeps in each rank, and fails unless the expected number of ranks can then exchange data. */
#include <mpi.h>
#include <stdlib.h>
#include <unistd.h>

int main(int argc, char **argv) {
    constexpr int one = 1;
    int ranks = 0;
    MPI_Init(&argc, &argv);
    sleep(atoi(argv[2]));
    MPI_Allreduce(&one, &ranks, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    MPI_Finalize();
    return ranks != atoi(argv[1]);
}
