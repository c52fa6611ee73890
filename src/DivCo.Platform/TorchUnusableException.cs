namespace DivCo.Platform;

/// <summary>Thrown if no libtorch works with this build. The message says what to do.</summary>
public sealed class TorchUnusableException(string message) : Exception(message);
