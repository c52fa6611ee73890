namespace DivCo.Cluster.Storage;

internal enum JoinDecision
{
    /// <summary>The server may join, because it can reach every live server that uses the records.</summary>
    Join,

    /// <summary>The server must wait, until it's known whether a server on another machine is alive.</summary>
    Wait,

    Refuse,
}
