/* A TCG plugin that corrects QEMU's emulation of AMD SVM, for the hosts of kvm_lab.sh.
 *
 * helper_vmrun() delivers an injected interrupt, but also leaves its vector in exception_index. If the virtual CPU is
 * kicked before the next VM exit, the guest gets the interrupt again, inside its handler and with interrupts disabled.
 * Linux then deadlocks. This clears exception_index after each VMRUN.
 *
 * It uses symbols that QEMU exports for its modules. Without one of them, QEMU refuses to start. */
#include <stdint.h>

typedef void vmrun(void *env, int address_size, int instruction_length);

extern vmrun helper_vmrun;
/* A TCGHelperInfo, which begins with the function that translated code calls. */
extern vmrun *helper_info_vmrun;
extern __thread void *current_cpu;
_Noreturn void cpu_loop_exit_noexc(void *cpu);

int qemu_plugin_version = 4;

static void vmrun_and_clear(void *env, int address_size, int instruction_length)
{
    helper_vmrun(env, address_size, instruction_length);
    /* VMRUN ends its translation block, so this skips no code. */
    cpu_loop_exit_noexc(current_cpu);
}

int qemu_plugin_install(uint64_t id, const void *info, int argc, char **argv)
{
    if (helper_info_vmrun != helper_vmrun)
        return 1;
    helper_info_vmrun = vmrun_and_clear;
    return 0;
}
