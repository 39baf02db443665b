# The code of the gate for x86-64. The file gate.rs describes it. The stack has the number of arguments, their
# addresses, a null, and the addresses of the variables.

    .section .rodata.splitbrain_gate,"a",@progbits
    .globl splitbrain_gate_begin
    .hidden splitbrain_gate_begin
    .globl splitbrain_gate_end
    .hidden splitbrain_gate_end

splitbrain_gate_begin:
1:  movl $3, %eax                               # close
    movl $-0x5342, %edi
    syscall
    testl %eax, %eax
    jz 2f
    movl $35, %eax                              # nanosleep
    leaq .Lgate_pause(%rip), %rdi
    xorl %esi, %esi
    syscall
    jmp 1b
2:  movq (%rsp), %rax
    leaq 16(%rsp,%rax,8), %rdx                  # the variables
    leaq 16(%rsp), %rbx                         # the next path
    movq %rbx, %rsi
3:  movq (%rsi), %rax                           # the command line follows the empty argument
    addq $8, %rsi
    cmpb $0, (%rax)
    jne 3b
4:  movq (%rbx), %rdi
    addq $8, %rbx
    cmpb $0, (%rdi)
    je 5f
    movl $59, %eax                              # execve
    syscall
    jmp 4b
5:  movl $231, %eax                             # exit_group, with the code of a shell for a missing program
    movl $127, %edi
    syscall
.Lgate_pause:
    .quad 0, 10000000
splitbrain_gate_end:
    .text
