/* An MPI program for tests. Usage: ranks DIRECTORY
 *
 * All ranks exchange messages, create DIRECTORY/started.RANK, wait for DIRECTORY/continue, and
 * exchange messages again. Rank 0 prints the sum of all ranks. */
#include <mpi.h>
#include <stdio.h>
#include <unistd.h>

/* Large enough that MPI does not send it eagerly. */
#define COUNT 65536

static int rank, size, sent[COUNT], received[COUNT];

static int exchange(void) {
    int sum = rank;
    sent[COUNT - 1] = rank;
    for (int step = 1; step < size; step++) {
        MPI_Sendrecv(sent, COUNT, MPI_INT, (rank + step) % size, 0, received, COUNT, MPI_INT,
                     (rank + size - step) % size, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
        sum += received[COUNT - 1];
    }
    return sum;
}

static void create(const char *directory, const char *name) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s.%d", directory, name, rank);
    FILE *file = fopen(path, "w");
    if (file == NULL) MPI_Abort(MPI_COMM_WORLD, 2);
    fclose(file);
}

static void await(const char *path) {
    while (access(path, F_OK) != 0) usleep(20000);
}

int main(int argc, char **argv) {
    char path[4096];
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    int before = exchange();
    create(argv[1], "started");
    snprintf(path, sizeof path, "%s/continue", argv[1]);
    await(path);
    if (exchange() != before) MPI_Abort(MPI_COMM_WORLD, 3);
    if (rank == 0) printf("%d ranks, sum %d\n", size, before);

    /* Over TCP, MPICH 4.0 can hang if one rank finalizes while another is still in an MPI call
     * (https://github.com/pmodels/mpich/pull/6596). So this barrier does not use MPI. */
    create(argv[1], "done");
    for (int other = 0; other < size; other++) {
        snprintf(path, sizeof path, "%s/done.%d", argv[1], other);
        await(path);
    }
    return MPI_Finalize();
}
