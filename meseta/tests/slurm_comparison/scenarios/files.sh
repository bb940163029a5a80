## output_that_tee_writes_again_appears_once
batch <<<'echo 42 | tee out'
batch <<<'echo 42 | tee -a out'
batch -e err <<<'echo 43 | tee err >&2'; cat err

## script_reads_and_copies_its_own_output
batch <<'END'
for n in $(seq 20); do echo $n; grep -qx $n out || echo missing; done
cp out copy
END
wc -l <copy

## streams_of_a_script_are_files
batch -e err <<<'for n in 0 1 2; do stat -Lc %F /proc/$$/fd/$n; readlink /proc/$$/fd/$n; done'

## appended_and_printed_lines_keep_their_order
batch <<<'for n in 1 2 3; do echo a$n; echo b$n >>out; echo c$n >&2; srun echo d$n; done'

## reopened_stream_truncates_the_file
batch <<<'echo first; echo second >/dev/stderr; echo third'

## renamed_output_keeps_growing
batch <<<'echo first; mv out moved; echo second; touch out'; cat moved

## open_modes
echo old >out; batch <<<'echo new'
batch --open-mode=append <<<'echo more'
batch <<<'echo old >step; srun -o step echo new; srun -o step --open-mode=append echo more; cat step'

## names_of_output_files
submit -w n1 -J fit -o '%x-%j-%u-%N-%n-%t-%s-%%-%A-%a.o' -e '%J.e' --wrap=true; await_end
submit --wrap=true; await_end
submit -a 3 --wrap=true; await_end
submit -a 4 -o 'z%3a' --wrap=true; await_end
ls

## output_files_of_steps
batch -N1 -n2 <<<"srun -o 'step-%s-%t' -e 'errors' sh -c 'echo out \$SLURM_PROCID; echo err >&2'"
grep . step-* errors

## task_writes_its_output_file_again
batch <<'END'
srun -o 'each-%t' sh -c 'echo 42 | tee each-0; stat -Lc %F /proc/$$/fd/1'
cat each-0
srun -o common stat -Lc %F /dev/stdout; cat common
END

## array_appends_to_one_file
batch -a 1-4 --open-mode=append <<<'echo $SLURM_ARRAY_TASK_ID' | sort

## array_replaces_one_file
echo old >out
batch -a 1-2%1 <<<'echo task $SLURM_ARRAY_TASK_ID'

## missing_directory_of_the_output
submit -o missing/out --wrap='echo ran'; accounted State

## missing_working_directory
submit -D /missing -o $PWD/out --wrap=pwd; accounted State

## output_that_cannot_be_opened
submit -o /etc/out --wrap='touch ran'; accounted State; ls

## full_disk
submit -o /run/site/small/out --wrap='seq 100000; true'; accounted
rm /run/site/small/out
show srun -o /run/site/small/%t -e /dev/null sh -c 'seq 100000; true'

## input_of_scripts_and_tasks
printf 'a\nb\n' >in
batch -i in <<<'cat'
batch -N1 -n2 <<<'cat; srun -l cat <in | sort; srun -l -i 1 cat <in; srun -i none cat <in'

## umask_and_directory
umask 027; mkdir below
batch -D below -o $PWD/out <<<'umask; pwd; echo $SLURM_SUBMIT_DIR; umask 077; cd /usr; srun sh -c "umask; pwd"'
stat -c '%a %U %G' out

## script_is_copied_at_its_submission
printf '#!/bin/sh\necho old "$#" "$2" ${0##*/}\n' >job.sh
submit -H -o out job.sh -n 'a b'; echo changed >job.sh
scontrol write batch_script $job -
scontrol release $job; await_end; cat out
