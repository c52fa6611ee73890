namespace DivCo.Training.Gan;

/// <summary>The points of a step at which the host has to act. Everything between them only launches kernels.</summary>
/// <param name="Exchange">Called wherever the ranks must communicate.</param>
/// <param name="Applied">Called with the numbers of each update, after the kernels that apply the update were launched.</param>
internal sealed record StepHooks(Action<Exchange> Exchange, Action<UpdateNumbers> Applied);
