namespace DivCo.Protocol.Search;

/// <summary>A trial whose checkpoint another trial can continue from.</summary>
public sealed record Member(Curve Curve, Point Point);
