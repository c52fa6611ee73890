namespace DivCo.Engine.Training;

/// <summary>The workers with which a server's operator allows the direct route.</summary>
public enum RouteReach
{
    Off,
    Machine,
    Network,
}
