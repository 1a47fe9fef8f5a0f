-- Nothing of the first load may be monitored, discovered or notified.
UPDATE hosts SET status = 1 WHERE status = 0;
UPDATE drules SET status = 1;
UPDATE actions SET status = 1;
UPDATE media_type SET status = 1;

-- A host with three items that are sent to the server, and a trigger on the first.
INSERT INTO hosts (hostid, host, name, status) VALUES (900000, 'probe', 'probe', 0);
INSERT INTO items (itemid, hostid, type, value_type, key_, name) VALUES
    (900001, 900000, 2, 0, 'load', 'Load'), (900002, 900000, 2, 3, 'count', 'Count'), (900003, 900000, 2, 4, 'state', 'State');
INSERT INTO item_rtdata (itemid) SELECT itemid FROM items WHERE hostid = 900000;
INSERT INTO triggers (triggerid, expression, description) VALUES (900000, '{900000}>5', 'High load');
INSERT INTO functions (functionid, itemid, triggerid, name, parameter) VALUES (900000, 900001, 900000, 'max', '$,1h');
