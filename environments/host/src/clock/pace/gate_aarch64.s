// The code of the gate for aarch64. The file gate_x86_64.s has the same steps.

    .section .rodata.splitbrain_gate,"a",%progbits
    .balign 8
    .globl splitbrain_gate_begin
    .hidden splitbrain_gate_begin
    .globl splitbrain_gate_end
    .hidden splitbrain_gate_end

splitbrain_gate_begin:
1:  mov x8, #57                                 // close
    mov x0, #-0x5342
    svc #0
    cbz x0, 2f
    mov x8, #101                                // nanosleep
    adr x0, .Lgate_pause
    mov x1, #0
    svc #0
    b 1b
2:  ldr x3, [sp]
    add x19, sp, #16                            // the next path
    add x2, x19, x3, lsl #3                     // the variables
    mov x1, x19
3:  ldr x3, [x1], #8                            // the command line follows the empty argument
    ldrb w3, [x3]
    cbnz w3, 3b
4:  ldr x0, [x19], #8
    ldrb w3, [x0]
    cbz w3, 5f
    mov x8, #221                                // execve
    svc #0
    b 4b
5:  mov x8, #94                                 // exit_group
    mov x0, #127
    svc #0
    .balign 8
.Lgate_pause:
    .quad 0, 10000000
splitbrain_gate_end:
    .text
